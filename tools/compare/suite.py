#!/usr/bin/env python3
"""Imitates the tests of the benchmark howardjohn/gateway-api-bench, for Chancery and Envoy Gateway with their defaults.

Each function below is named for one of its tests. All routes have both Gateways as their parents, and the sizes are reduced
for a small machine. The original's programs need pods from images and a simulator of clusters, which a lab lacks.
"""

import argparse
import concurrent.futures
import contextlib
import http.client
import itertools
import re
import statistics
import threading
import time

import compare
from compare import GATEWAY_API, run, say, wait_for

ECHO = {"name": "echo", "image": "chancery-testbed/echo"}
NAMES = ("chancery", "peer")
PARENTS = [{"name": name, "namespace": "gateways"} for name in NAMES]
CHURN = 40  # seconds for which routes and endpoints keep changing


class Client:
    """Keeps a connection to a gateway. Like Go's client, it repeats a request only if that was sent on an old connection."""

    def __init__(self, gateway, timeout=2):
        self.connection = http.client.HTTPConnection(gateway.address, 80, timeout=timeout)

    def get(self, host, path="/"):
        """Returns the status and the headers, or None for both."""
        reused = self.connection.sock is not None
        try:
            self.connection.request("GET", path, headers={"Host": host})
            answer = self.connection.getresponse()
            answer.read()
            return answer.status, answer.headers
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return self.get(host, path) if reused and not isinstance(error, TimeoutError) else (None, None)


class Suite:
    def __init__(self, api, gateways, percent):
        self.api, self.gateways, self.percent = api, gateways, percent

    def share(self, size):
        """Returns this run's share of one of the original's sizes."""
        return max(1, size * self.percent // 100)

    def each(self, measure):
        """Returns the results of measure for both gateways, which are measured at the same time."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            return list(pool.map(measure, self.gateways))

    def namespace(self, name):
        self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        return name

    def backend(self, namespace, replicas=1, containers=(ECHO,), ports=((80, 8080),), **pod):
        """Starts the Deployment "backend", and gives it a Service."""
        labels = {"app": "backend"}
        spec = {
            "replicas": replicas, "selector": {"matchLabels": labels}, "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": containers, **pod}},
        }
        self.api.call("POST", f"/apis/apps/v1/namespaces/{namespace}/deployments", {"metadata": {"name": "backend"}, "spec": spec})
        self.service(namespace, "backend", ports, selector=labels)
        run("kubectl", "rollout", "status", "-n", namespace, "deployment/backend")
        return run("kubectl", "get", "pods", "-n", namespace, "-o", "jsonpath={..podIP}").split()

    def service(self, namespace, name, ports=((80, 8080),), **spec):
        spec["ports"] = [{"name": f"http-{port}", "port": port, "targetPort": target} for port, target in ports]
        self.api.call("POST", f"/api/v1/namespaces/{namespace}/services", {"metadata": {"name": name}, "spec": spec})

    def endpoints(self, namespace, service, addresses):
        """Sets the endpoints of a Service that has no selector."""
        self.api.apply(f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices", {
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": {"name": service, "labels": {"kubernetes.io/service-name": service}},
            "ports": [{"name": "http-80", "port": 8080}],
            "endpoints": [{"addresses": [address], "conditions": {"ready": True}} for address in addresses],
        })

    def route(self, namespace, name, rules, host=None, parents=PARENTS):
        host = host or f"{name}.{namespace}.example.com"
        self.api.apply(f"{GATEWAY_API}/namespaces/{namespace}/httproutes", {
            "apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": name},
            "spec": {"parentRefs": parents, "hostnames": [host], "rules": rules},
        })
        return host

    def await_served(self, host, path="/"):
        """Waits until new connections get 200 so often in a row that every Envoy has the route."""
        self.each(lambda g: wait_for(f"{host} at {g.name}", lambda: all(Client(g).get(host, path)[0] == 200 for _ in range(8)), 0.1))

    def await_attached(self, routes):
        """Returns the seconds after which the status of each Gateway has so many routes."""
        begin, took = time.monotonic(), {}

        def done():
            for gateway in self.api.call("GET", f"{GATEWAY_API}/namespaces/gateways/gateways")["items"]:
                if gateway["status"]["listeners"][0]["attachedRoutes"] == routes:
                    took.setdefault(gateway["metadata"]["name"], time.monotonic() - begin)
            return len(took) == len(NAMES)

        wait_for(f"{routes} attached routes", done, 0.1)
        return [took[name] for name in NAMES]

    def delete_routes(self, *namespaces):
        for namespace in namespaces:
            self.api.call("DELETE", f"{GATEWAY_API}/namespaces/{namespace}/httproutes")
        return self.await_attached(0)

    @contextlib.contextmanager
    def traffic(self, host):
        """Sends requests to both gateways until the block ends. Yields a list that then says how many have failed."""
        stop, results = threading.Event(), []

        def send(gateway):
            client, codes = Client(gateway), []
            while not stop.wait(0.002):
                codes.append(client.get(host)[0])
            return f"{sum(code != 200 for code in codes):,} of {len(codes):,}"

        with concurrent.futures.ThreadPoolExecutor() as pool:
            senders = [pool.submit(send, gateway) for gateway in self.gateways]
            try:
                yield results
            finally:
                stop.set()
        results.extend(sender.result() for sender in senders)

    def churn(self, edit):
        """Calls edit each second. Returns the share of a core that each control plane uses meanwhile, and its memory then."""
        compare.settle(self.gateways, 60)
        before, begin = [g.processor_seconds() for g in self.gateways], time.monotonic()
        for second in range(CHURN):
            edit(second)
            time.sleep(max(0, begin + second + 1 - time.monotonic()))
        took = time.monotonic() - begin
        return [f"{(g.processor_seconds() - used) / took:.0%}, {sum(mib for _, mib in g.memory())} MiB" for g, used in zip(self.gateways, before)]


def rule(service="backend", path="/", port=80, kind="PathPrefix", filters=()):
    return {"matches": [{"path": {"type": kind, "value": path}}], "backendRefs": [{"name": service, "port": port}], "filters": filters}


def adds_header(name, value, to="Response"):
    return {"type": f"{to}HeaderModifier", f"{to.lower()}HeaderModifier": {"add": [{"name": name, "value": value}]}}


def seconds(figures):
    return [f"{figure:.1f} s" for figure in figures]


def attached_routes(s):
    namespace, routes = s.namespace("attached"), s.share(1000)
    for i in range(routes):
        s.service(namespace, f"app-{i}")
        s.route(namespace, f"app-{i}", [rule(f"app-{i}")])
    up = s.await_attached(routes)
    down = s.delete_routes(namespace)
    yield f"{routes} routes are counted after", seconds(up)
    yield "their deletion after", seconds(down)


def probe(s, timed=15):
    namespace, routes = s.namespace("probe"), s.share(3000)
    s.backend(namespace)
    filters = [adds_header("x-in", "a", "Request"), adds_header("x-out", "b")]
    clients, samples = {g: Client(g, 30) for g in s.gateways}, []

    def time_route(gateway, host, path):
        begin, wrong = time.monotonic(), 0
        while (code := clients[gateway].get(host, path)[0]) != 200 and time.monotonic() - begin < compare.PATIENCE:
            wrong += code != 404
            time.sleep(0.005)
        return time.monotonic() - begin, wrong

    for i in range(routes):
        host = s.route(namespace, f"r{i}", [rule(path=f"/{i}", filters=filters), rule("missing", filters=filters)])
        if i == routes - timed - 1:
            s.await_served(host, f"/{i}")
            compare.settle(s.gateways, 60)
        elif i >= routes - timed:
            samples.append(s.each(lambda g: time_route(g, host, f"/{i}")))
    s.delete_routes(namespace)
    by_gateway = list(zip(*samples))
    yield f"a route beside {routes} is served after", [f"{1000 * statistics.median(t for t, _ in each):,.0f} ms" for each in by_gateway]
    yield "wrong answers", [sum(wrong for _, wrong in each) for each in by_gateway]


def routechange(s, edits=20):
    namespace = s.namespace("routechange")
    second = {**ECHO, "name": "second", "env": [{"name": "PORT", "value": "8081"}]}
    s.backend(namespace, containers=[ECHO, second], ports=[(80, 8080), (8080, 8081)])
    host = s.route(namespace, "route", [rule(port=8080)])
    s.await_served(host)

    def time_last_edit(gateway):
        begin = time.monotonic()
        wait_for("the last edit", lambda: all((Client(gateway).get(host)[1] or {}).get("x-edit") == str(edits - 1) for _ in range(8)), 0.05)
        return time.monotonic() - begin

    with s.traffic(host) as failed:
        for i in range(edits):
            time.sleep(0.2)
            changed = rule(port=80)
            changed["backendRefs"][0]["filters"] = [adds_header("x-edit", str(i))]
            s.route(namespace, "route", [changed if i % 2 else rule(port=8080)])
        last = s.each(time_last_edit)
    s.delete_routes(namespace)
    yield f"failures during {edits} edits", failed
    yield "the last is everywhere after", seconds(last)


def badconfig(s):
    namespace = s.namespace("badconfig")
    s.backend(namespace)
    before = s.route(namespace, "before", [rule()])
    s.await_served(before)
    s.route(namespace, "bad", [rule(path="/(?=a).*", kind="RegularExpression"), rule(filters=[adds_header("x-share", "50% of it")])])
    time.sleep(5)
    after = s.route(namespace, "after", [rule()])
    time.sleep(5)
    served = s.each(lambda g: "yes" if all(Client(g).get(host)[0] == 200 for host in (before, after)) else "no")
    s.delete_routes(namespace)
    yield "other routes are served", served


def restart(namespace, selector):
    deployment = run("kubectl", "get", "deployments", "-n", namespace, "-l", selector, "-o", "name").strip()
    run("kubectl", "rollout", "restart", "-n", namespace, deployment)
    run("kubectl", "rollout", "status", "-n", namespace, deployment)
    time.sleep(1)


def rollout(s, restarts=3):
    namespace = s.namespace("rollout")
    container = {
        **ECHO, "env": [{"name": "DRAIN", "value": "1s"}], "lifecycle": {"preStop": {"sleep": {"seconds": 1}}},
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
    }
    s.backend(namespace, replicas=3, containers=[container], terminationGracePeriodSeconds=2)
    host = s.route(namespace, "route", [rule()])
    s.await_served(host)
    with s.traffic(host) as by_backends:
        for _ in range(restarts):
            restart(namespace, "")
    # The original looks for the Envoys beside the Gateway. Chancery's are in the namespace of its chart.
    with s.traffic(host) as by_envoys:
        restart("envoy-gateway-system", "gateway.envoyproxy.io/owning-gateway-name=peer")
        restart("chancery", "app.kubernetes.io/component=edge")
        terminating = "jsonpath={..deletionTimestamp}"
        wait_for("the old Envoys to end", lambda: not run("kubectl", "get", "pods", "--all-namespaces", "-o", terminating), 2)
    s.delete_routes(namespace)
    yield "failures while backends restart", by_backends
    yield "while Envoys restart", by_envoys


def route_load(s, routes=10):
    namespaces = s.share(500)
    addresses = s.backend(s.namespace("load"), replicas=2)
    apps = list(itertools.product([s.namespace(f"load-{n}") for n in range(namespaces)], [f"app-{i}" for i in range(routes)]))
    for namespace, app in apps:
        s.service(namespace, app)
        s.endpoints(namespace, app, addresses[:1])
        host = s.route(namespace, app, [rule(app)])
    s.await_served(host)
    s.await_attached(len(apps))

    def edit(second):
        namespace, app = apps[7 * second % (len(apps) - 1)]
        s.route(namespace, app, [rule(app, filters=[adds_header("x-edit", str(second))])])
        if second % 2:
            s.endpoints(namespace, app, addresses[1:])
        slow.append([pool.submit(Client(g, 60).get, host, "/?delay=30s") for g in s.gateways] if second < 10 else [])

    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        slow = []
        used = s.churn(edit)
    s.delete_routes(*{namespace for namespace, _ in apps})
    yield f"control plane, while {len(apps)} routes change", used
    yield "timeouts of ten 30 s requests", [sum(r.result()[0] != 200 for r in each) for each in zip(*filter(None, slow))]


def listenerset_load(s, sets=2, routes=16):
    namespaces = s.share(125)  # a tenth of the others' share, because the original has 40,000 routes
    addresses = s.backend(s.namespace("sets"))
    apps = list(itertools.product([s.namespace(f"sets-{n}") for n in range(namespaces)], [f"app-{i}" for i in range(sets)]))

    def put_route(namespace, app, i, path):
        parents = [{"kind": "ListenerSet", "name": f"{app}-{name}"} for name in NAMES]
        s.route(namespace, f"{app}-{i}", [rule(app, path)], f"{app}-{namespace}.example.com", parents)

    for namespace in {namespace for namespace, _ in apps}:
        compare.create_certificate(namespace)
    for namespace, app in apps:
        s.service(namespace, app)
        s.endpoints(namespace, app, addresses)
        listener = {
            "name": "https", "hostname": f"{app}-{namespace}.example.com", "protocol": "HTTPS", "port": 443,
            "tls": {"certificateRefs": [{"name": "wildcard"}]},
        }
        for parent in PARENTS:
            s.api.call("POST", f"{GATEWAY_API}/namespaces/{namespace}/listenersets", {
                "apiVersion": "gateway.networking.k8s.io/v1", "kind": "ListenerSet", "metadata": {"name": f"{app}-{parent['name']}"},
                "spec": {"parentRef": parent, "listeners": [listener]},
            })
        for i in range(routes):
            put_route(namespace, app, i, f"/{i}")

    def time_all(gateway):
        begin = time.monotonic()
        for namespace, app in apps:
            host = f"{app}-{namespace}.example.com"
            wait_for(f"{host} at {gateway.name}", lambda: compare.status_of(compare.SecureConnection(gateway.address, host), host, f"/{routes - 1}") == 200, 0.2)
        return time.monotonic() - begin

    served = s.each(time_all)
    used = s.churn(lambda second: put_route(*apps[second % len(apps)], 0, f"/0/{second}"))
    yield f"{len(apps)} ListenerSets are served after", seconds(served)
    yield "control plane, while routes change", used


def backendfailover(s, requests=1000):
    namespace = s.namespace("failover")
    refusing = "10.100.128.9"  # an address of the lab at which nothing listens
    s.service(namespace, "four")
    s.endpoints(namespace, "four", s.backend(namespace, replicas=3) + [refusing])
    for i in range(16):
        host = s.route(namespace, f"route-{i}", [rule("four", f"/{16 * i + j}") for j in range(16)], "failover.example.com")
    s.each(lambda g: wait_for("the last route", lambda: all(Client(g).get(host, "/255")[0] != 404 for _ in range(8)), 0.1))

    def send(gateway):
        client, failed = Client(gateway), 0
        for i in range(requests):
            failed += client.get(host, f"/{i % 256}")[0] != 200
            time.sleep(0.005)
        return f"{failed / requests:.1%}"

    failed = s.each(send)
    s.delete_routes(namespace)
    yield "failures with one bad pod of four", failed


def traffic(s, connections=512, turns=3):
    namespace = s.namespace("traffic")
    s.backend(namespace)
    host = s.route(namespace, "route", [rule()])
    s.await_served(host)
    rates, failed = {g: [] for g in s.gateways}, dict.fromkeys(s.gateways, 0)
    for _, g in itertools.product(range(turns), s.gateways):
        out = run("h2load", "--h1", "-c", str(connections), "-D", "3", "--connect-to", f"{g.address}:80", f"http://{host}/")
        rates[g].append(float(re.search(r"([\d.]+) req/s", out)[1]))
        failed[g] += int(re.search(r"(\d+) failed", out)[1])
    s.delete_routes(namespace)
    yield "requests each second", [f"{statistics.median(rates[g]):,.0f}" for g in s.gateways]
    yield "failures", list(failed.values())


TESTS = {
    "attached-routes": attached_routes, "probe": probe, "routechange": routechange, "badconfig": badconfig, "rollout": rollout,
    "backendfailover": backendfailover, "traffic": traffic, "route-load": route_load, "listenerset-load": listenerset_load,
}


def install(api, args):
    compare.install_peer(args)
    run(args.helm, "install", "chancery", compare.CHART, "-n", "chancery", "--create-namespace", "--wait")
    api.call("POST", "/api/v1/namespaces", {"metadata": {"name": "gateways"}})
    everywhere = {"namespaces": {"from": "All"}}
    for name in NAMES:
        listener = {"name": "http", "port": 80, "protocol": "HTTP", "allowedRoutes": everywhere}
        api.call("POST", f"{GATEWAY_API}/namespaces/gateways/gateways", {
            "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "metadata": {"name": name},
            "spec": {"gatewayClassName": name, "allowedListeners": everywhere, "listeners": [listener]},
        })


def main():
    parser = compare.parser_for(__doc__)
    parser.add_argument("--only", nargs="+", choices=TESTS, default=TESTS, help="the tests to run")
    parser.add_argument("--percent", type=int, default=10, help="the share of the original's numbers of routes")
    args = parser.parse_args()
    api = compare.APIServer()
    install(api, args)
    suite = Suite(api, compare.both_gateways(api), args.percent)
    print("| test | | Chancery | Envoy Gateway |\n|---|---|--:|--:|")
    for name in args.only:
        say(name)
        for n, (what, (ours, peer)) in enumerate(TESTS[name](suite)):
            print(f"| {'' if n else name} | {what} | {ours} | {peer} |", flush=True)


if __name__ == "__main__":
    main()
