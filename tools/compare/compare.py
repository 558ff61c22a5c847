#!/usr/bin/env python3
"""Compares Chancery with Envoy Gateway on one API server. README.md beside this file says how to run it.

Each gateway grows from no HTTPRoutes to --routes, each with a hostname and a Service of its own, in thirty namespaces.
Then both get one new route at a time, in turns, while the other is paused. Routes attach to a listener with a wildcard certificate, and to one for cleartext.
Both gateways run with their defaults, except that each has one Envoy with one worker.
"""

import argparse
import base64
import contextlib
import http.client
import json
import os
import pathlib
import shutil
import signal
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.parse

HERE = pathlib.Path(__file__).resolve().parent
CHART = HERE / "../../charts/chancery"
GATEWAY_API = "/apis/gateway.networking.k8s.io/v1"
TEAMS = 30
ECHO = {"app": "echo"}  # the labels of the backends
FEW = 10  # routes, when the cost of a request is first measured
SCHEMES = {"https": "by TLS", "http": "in cleartext"}
PATIENCE = 600  # seconds, for anything that is awaited


def run(*command, stdin=None):
    return subprocess.run(command, input=stdin, check=True, text=True, stdout=subprocess.PIPE).stdout


def team(i):
    """Returns the namespace of a route and its Service."""
    return f"team-{i % TEAMS}"


def say(text):
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr, flush=True)


def wait_for(what, condition, pause):
    """Returns the first true result of condition."""
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        if time.monotonic() > deadline:
            sys.exit(f"compare: waited {PATIENCE} s for {what}")
        time.sleep(pause)
    return result


class APIServer:
    """A client that keeps its connection, so that a write costs far less than a start of kubectl."""

    def __init__(self):
        config = json.loads(run("kubectl", "config", "view", "--raw", "--flatten", "--minify", "-o", "json"))
        user, cluster = config["users"][0]["user"], config["clusters"][0]["cluster"]
        tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
        self.headers = {}
        if "token" in user:
            self.headers["Authorization"] = "Bearer " + user["token"]
        else:
            with tempfile.NamedTemporaryFile() as pem:
                pem.write(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
                pem.flush()
                tls.load_cert_chain(pem.name)
        self.connection = http.client.HTTPSConnection(urllib.parse.urlparse(cluster["server"]).netloc, context=tls)

    def call(self, method, path, body=None, content_type="application/json"):
        answer, text = exchange(self.connection, method, path, body and json.dumps(body), {**self.headers, "Content-Type": content_type})
        if answer.status >= 300:
            sys.exit(f"compare: {method} {path}: {text[:400]}")
        return json.loads(text)

    def apply(self, collection, body):
        return self.call("PATCH", f"{collection}/{body['metadata']['name']}?fieldManager=compare", body, "application/apply-patch+yaml")


def exchange(connection, method, path, body, headers):
    """Sends a request, and again if the connection was closed while it was idle."""
    for last in (False, True):
        try:
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            return answer, answer.read()
        except (OSError, http.client.HTTPException):
            connection.close()
            if last:
                raise


def status_of(connection, host, path="/"):
    """Returns the status code for a request, or None if there was no answer."""
    try:
        return exchange(connection, "GET", path, None, {"Host": host})[0].status
    except (OSError, http.client.HTTPException):
        return None


def processes(program):
    """Returns the folders under /proc and the first arguments of this lab's processes that run a program."""
    lab = os.environ["TESTBED_DIR"]
    found = []
    for folder in pathlib.Path("/proc").glob("[0-9]*"):
        try:
            if (folder / "exe").samefile(f"{lab}.bin/{program}"):
                found.append((folder, (folder / "cmdline").read_text().split("\0")[1]))
        except OSError:
            continue  # it has ended
    return found


def envoy_microseconds():
    """Returns the processor time that each Envoy has used, by its folder under /proc."""
    used = {}
    for folder in pathlib.Path("/proc").glob("[0-9]*"):
        try:
            if (folder / "exe").samefile(os.environ["ENVOY"]):
                used[folder] = sum(int((task / "schedstat").read_text().split()[0]) for task in (folder / "task").iterdir()) / 1e3
        except OSError:
            continue  # it has ended
    return used


class SecureConnection(http.client.HTTPConnection):
    """A connection to port 443 of an address, with a server name."""

    def __init__(self, address, server_name):
        super().__init__(address, 443, timeout=30)
        self.server_name = server_name

    def connect(self):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE  # the certificate is our own
        self.sock = tls.wrap_socket(socket.create_connection((self.host, self.port), self.timeout), server_hostname=self.server_name)


class Gateway:
    def __init__(self, api, name, program, service_label):
        self.api, self.name, self.program = api, name, program
        self.delays, self.wrong_answers, self.status_delay = [], 0, None
        self.idle = None  # the share of a core that the control plane uses at rest
        self.costs = {}  # microseconds for a request, by the number of routes and the scheme

        def address():
            path = "{.items[*].status.loadBalancer.ingress[0].ip}"
            return run("kubectl", "get", "service", "--all-namespaces", "-l", service_label, "-o", "jsonpath=" + path)

        self.address = wait_for(f"the address of {name}", address, 1)
        self.connection = SecureConnection(self.address, "any.example.com")

    def host(self, i):
        return f"h{i}.{self.name}.example.com"

    def add(self, i):
        self.api.call("POST", f"{GATEWAY_API}/namespaces/{team(i)}/httproutes", {
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "HTTPRoute",
            "metadata": {"name": f"{self.name}-{i}", "labels": {"gateway": self.name}},
            "spec": {
                "parentRefs": [{"name": self.name, "namespace": "gateways"}],
                "hostnames": [self.host(i)],
                "rules": [{"backendRefs": [{"name": f"s{i}", "port": 80}]}],
            },
        })

    def ask(self, i):
        return status_of(self.connection, self.host(i))

    def await_route(self, i, pause):
        def served():
            code = self.ask(i)
            if code not in (200, 404):
                self.wrong_answers += 1
            return code == 200

        wait_for(self.host(i), served, pause)

    def await_status(self):
        """Waits until all routes are accepted. It asks for one namespace at a time, because long lists slow the API server."""
        def accepted(route):
            conditions = [c for parent in route.get("status", {}).get("parents", []) for c in parent["conditions"]]
            return any(c["type"] == "Accepted" and c["status"] == "True" for c in conditions)

        for i in range(TEAMS):
            path = f"{GATEWAY_API}/namespaces/{team(i)}/httproutes?labelSelector=gateway%3D{self.name}"
            wait_for(f"the status in {team(i)}", lambda: all(map(accepted, self.api.call("GET", path)["items"])), 1)

    def grow(self, routes):
        begin = time.monotonic()
        for i in range(FEW, routes):
            self.add(i)
        written = time.monotonic()
        self.await_route(routes - 1, 0.1)
        served = time.monotonic()
        self.await_status()
        self.status_delay = time.monotonic() - written
        say(f"{self.name}: written in {written - begin:.0f} s, then served in {served - written:.1f} s, "
            f"with status in {self.status_delay:.0f} s")

    def time_new_route(self, i):
        begin = time.monotonic()
        self.add(i)
        self.await_route(i, 0.005)
        self.delays.append(time.monotonic() - begin)

    def time_requests(self, routes, scheme):
        """Notes the processor time of the gateway's Envoy for a request to one of so many routes, on 16 connections."""
        requests, before = 4000, envoy_microseconds()
        address = f"{self.address}:{443 if scheme == 'https' else 80}"
        out = run("h2load", "--h1", "-c", "16", "-n", str(requests), "--connect-to", address, f"{scheme}://{self.host(routes // 2)}/")
        if f" {requests} 2xx" not in out:
            sys.exit(f"compare: {self.name} has not answered all requests:\n{out}")
        busiest = max(now - before.get(envoy, now) for envoy, now in envoy_microseconds().items())
        self.costs.setdefault((routes, scheme), []).append(busiest / requests)

    def processor_seconds(self):
        ticks = 0
        for folder, _ in processes(self.program):
            fields = (folder / "stat").read_text().rsplit(")", 1)[1].split()
            ticks += int(fields[11]) + int(fields[12])
        return ticks / os.sysconf("SC_CLK_TCK")

    def memory(self):
        """Returns the anonymous resident memory of each process of the control plane, in MiB."""
        return sorted((role, int((folder / "status").read_text().split("RssAnon:")[1].split()[0]) // 1024)
                      for folder, role in processes(self.program))


def settle(gateways, limit):
    """Waits until the control planes are idle, for at most limit seconds."""
    deadline = time.monotonic() + limit
    while time.monotonic() < deadline:
        before = sum(g.processor_seconds() for g in gateways)
        time.sleep(1)
        if sum(g.processor_seconds() for g in gateways) - before < 0.1:
            return


@contextlib.contextmanager
def paused(gateways):
    """Stops the processes that compile for some gateways. They react to every route, and would take the processors from the one that is timed."""
    compilers = [int(folder.name) for g in gateways for folder, role in processes(g.program) if role in ("hub", "server")]
    for pid in compilers:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in compilers:
            os.kill(pid, signal.SIGCONT)


def time_requests(gateways, routes, turns):
    settle(gateways, 120)
    for _ in range(turns):
        for scheme in SCHEMES:
            for g in gateways:
                g.time_requests(routes, scheme)


def rest(gateways, seconds):
    """Waits, and notes the processor time of the control planes in the last third of that time."""
    time.sleep(seconds * 2 / 3)
    before = [g.processor_seconds() for g in gateways]
    time.sleep(seconds / 3)
    for g, used in zip(gateways, before):
        g.idle = (g.processor_seconds() - used) / (seconds / 3)


def create_certificate(namespace):
    with tempfile.TemporaryDirectory() as folder:
        certificate, key = f"{folder}/tls.crt", f"{folder}/tls.key"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key,
                        "-out", certificate, "-subj", "/CN=compare", "-addext", "subjectAltName=DNS:*.example.com"],
                       check=True, capture_output=True)
        run("kubectl", "create", "secret", "tls", "wildcard", "-n", namespace, "--cert", certificate, "--key", key)


def install_peer(args):
    run("kubectl", "apply", "--server-side", "-f", args.peer_crds)
    run("kubectl", "wait", "--for", "condition=Established", "-f", args.peer_crds)
    run("kubectl", "apply", "--server-side", "-f", HERE / "envoy-gateway.yaml")


def install(api, args):
    install_peer(args)
    run("kubectl", "apply", "--server-side", "-f", HERE / "gateways.yaml")
    create_certificate("gateways")
    run(args.helm, "install", "chancery", CHART, "-n", "chancery", "--create-namespace", "--wait",
        "--set", "edge.replicas=1", "--set-json", 'edge.envoy.args=["--concurrency","1"]')
    for i in range(TEAMS):
        api.call("POST", "/api/v1/namespaces", {"metadata": {"name": team(i)}})
        pod = {"metadata": {"labels": ECHO}, "spec": {"containers": [{"name": "echo", "image": "chancery-testbed/echo"}]}}
        spec = {"selector": {"matchLabels": ECHO}, "template": pod}
        api.call("POST", f"/apis/apps/v1/namespaces/{team(i)}/deployments", {"metadata": {"name": "echo"}, "spec": spec})
    run("kubectl", "wait", "deployments", "--all", "--all-namespaces", "--for", "condition=Available", "--timeout", f"{PATIENCE}s")

    last = args.routes + args.rounds - 1
    for i in range(last + 1):
        spec = {"selector": ECHO, "ports": [{"port": 80, "targetPort": 8080}]}
        api.call("POST", f"/api/v1/namespaces/{team(i)}/services", {"metadata": {"name": f"s{i}"}, "spec": spec})
    slices = f"/apis/discovery.k8s.io/v1/namespaces/{team(last)}/endpointslices?labelSelector=kubernetes.io/service-name%3Ds{last}"
    wait_for("the endpoints", lambda: api.call("GET", slices)["items"], 2)


def report(ours, peer, args):
    def row(what, figure, unit, ratio=None):
        a, b = figure(ours), figure(peer)
        ratio = ratio or a and b and a / b
        print(f"| {what} | {a:,.0f}{unit} | {b:,.0f}{unit} | {f'{ratio:.3g}' if ratio else ''} |")

    print(f"| with {args.routes:,} HTTPRoutes | Chancery | Envoy Gateway | ratio |\n|---|--:|--:|--:|")
    row("A new route is served after", lambda g: 1000 * statistics.median(g.delays), " ms")
    row("Wrong answers meanwhile", lambda g: g.wrong_answers, "")
    row("All have their status after", lambda g: g.status_delay, " s")
    row("The control plane's memory at rest", lambda g: sum(m for _, m in g.memory()), " MiB")
    row("Its processor time in a minute", lambda g: 60_000 * g.idle, " ms")
    for (routes, scheme), costs in ours.costs.items():
        # The machine's speed varies less within a turn than between turns.
        ratio = statistics.median(a / b for a, b in zip(costs, peer.costs[routes, scheme]))
        among = "" if routes == args.routes else f", among {routes}"
        row(f"A request {SCHEMES[scheme]}{among}", lambda g: statistics.median(g.costs[routes, scheme]), " µs", ratio)
    print(f"\nThe load average was {os.getloadavg()[1]:.1f}.")
    for g in (ours, peer):
        print(f"{g.name}: new routes took", *(f"{1000 * delay:.0f}" for delay in g.delays), "ms;",
              "memory:", ", ".join(f"{role} {mib}" for role, mib in g.memory()), "MiB.")


def both_gateways(api):
    return [
        Gateway(api, "chancery", "chancery", "gateway.networking.k8s.io/gateway-name=chancery"),
        Gateway(api, "peer", "envoy-gateway", "gateway.envoyproxy.io/owning-gateway-name=peer"),
    ]


def parser_for(description):
    if not shutil.which("h2load"):
        sys.exit("compare: h2load is missing; Debian has it in nghttp2-client")
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--helm", required=True, help="the Helm program")
    parser.add_argument("--peer-crds", required=True, help="the folder with Envoy Gateway's own resource definitions")
    return parser


def main():
    parser = parser_for(__doc__)
    parser.add_argument("--routes", type=int, default=3000)
    parser.add_argument("--rounds", type=int, default=9, help="how many new routes are timed")
    parser.add_argument("--rest", type=int, default=180, help="seconds before the memory is read")
    parser.add_argument("--turns", type=int, default=15, help="how often the cost of a request is measured")
    args = parser.parse_args()

    api = APIServer()
    install(api, args)
    say("installed")
    gateways = both_gateways(api)
    for g in gateways:
        for i in range(FEW):
            g.add(i)
            wait_for(f"the first routes of {g.name}", lambda g=g, i=i: g.ask(i) == 200, 0.2)
    time_requests(gateways, FEW, args.turns)
    for g in gateways:
        settle(gateways, 60)
        g.grow(args.routes)
    settle(gateways, 120)
    for i in range(args.routes, args.routes + args.rounds):
        for g in gateways:
            with paused(other for other in gateways if other is not g):
                g.time_new_route(i)
            settle(gateways, 20)
    time_requests(gateways, args.routes, args.turns)
    say("resting")
    rest(gateways, args.rest)
    report(*gateways, args)


if __name__ == "__main__":
    main()
