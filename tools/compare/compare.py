#!/usr/bin/env python3
"""Compares Chancery with Envoy Gateway on one API server. README.md beside this file says how to run it.

Each gateway grows from no HTTPRoutes to --routes, each with a hostname and a Service of its own, in thirty namespaces.
Then both get one new route at a time, in turns. Both run with their defaults, except that each has one Envoy with one worker.
"""

import argparse
import base64
import http.client
import json
import os
import pathlib
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.parse

HERE = pathlib.Path(__file__).resolve().parent
GATEWAY_API = "/apis/gateway.networking.k8s.io/v1"
TEAMS = 30
ECHO = {"app": "echo"}  # the labels of the backends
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
        self.headers = {"Content-Type": "application/json"}
        if "token" in user:
            self.headers["Authorization"] = "Bearer " + user["token"]
        else:
            with tempfile.NamedTemporaryFile() as pem:
                pem.write(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
                pem.flush()
                tls.load_cert_chain(pem.name)
        self.connection = http.client.HTTPSConnection(urllib.parse.urlparse(cluster["server"]).netloc, context=tls)

    def call(self, method, path, body=None):
        answer, text = exchange(self.connection, method, path, body and json.dumps(body), self.headers)
        if answer.status >= 300:
            sys.exit(f"compare: {method} {path}: {text[:400]}")
        return json.loads(text)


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


class Gateway:
    def __init__(self, api, name, program, service_label):
        self.api, self.name, self.program = api, name, program
        self.delays, self.wrong_answers, self.status_delay = [], 0, None

        def address():
            path = "{.items[*].status.loadBalancer.ingress[0].ip}"
            return run("kubectl", "get", "service", "--all-namespaces", "-l", service_label, "-o", "jsonpath=" + path)

        self.connection = http.client.HTTPConnection(wait_for(f"the address of {name}", address, 1), 80, timeout=30)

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
        """Returns the status code for a route, or None if there was no answer."""
        try:
            return exchange(self.connection, "GET", "/", None, {"Host": self.host(i)})[0].status
        except (OSError, http.client.HTTPException):
            return None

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
        for i in range(1, routes):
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


def install(api, args):
    run("kubectl", "apply", "--server-side", "-f", args.peer_crds)
    run("kubectl", "wait", "--for", "condition=Established", "-f", args.peer_crds)
    run("kubectl", "apply", "--server-side", "-f", HERE / "envoy-gateway.yaml", "-f", HERE / "gateways.yaml")
    run(args.helm, "install", "chancery", HERE / "../../charts/chancery", "-n", "chancery", "--create-namespace", "--wait",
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
    def row(what, figure, unit):
        print(f"| {what} | {figure(ours):,.0f}{unit} | {figure(peer):,.0f}{unit} |")

    print(f"| {args.routes:,} HTTPRoutes | Chancery | Envoy Gateway |\n|---|---|---|")
    row(f"a new route is served after (median of {args.rounds})", lambda g: 1000 * statistics.median(g.delays), " ms")
    row("the slowest of these", lambda g: 1000 * max(g.delays), " ms")
    row("answers other than 404 and 200 on the way", lambda g: g.wrong_answers, "")
    row("all routes have their status, after the last write", lambda g: g.status_delay, " s")
    row(f"anonymous memory of the control plane, after {args.rest} s of rest", lambda g: sum(m for _, m in g.memory()), " MiB")
    ratio = statistics.median(peer.delays) / statistics.median(ours.delays)
    print(f"\nA new route is served {ratio:.1f} times sooner. The load average was {os.getloadavg()[1]:.1f}.")
    print("Chancery's memory:", ", ".join(f"{role} {mib}" for role, mib in ours.memory()), "MiB.")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--helm", required=True, help="the Helm program")
    parser.add_argument("--peer-crds", required=True, help="the folder with Envoy Gateway's own resource definitions")
    parser.add_argument("--routes", type=int, default=3000)
    parser.add_argument("--rounds", type=int, default=9, help="how many new routes are timed")
    parser.add_argument("--rest", type=int, default=180, help="seconds before the memory is read")
    args = parser.parse_args()

    api = APIServer()
    install(api, args)
    say("installed")
    gateways = [
        Gateway(api, "chancery", "chancery", "gateway.networking.k8s.io/gateway-name=chancery"),
        Gateway(api, "peer", "envoy-gateway", "gateway.envoyproxy.io/owning-gateway-name=peer"),
    ]
    for g in gateways:
        g.add(0)
        wait_for(f"the first route of {g.name}", lambda g=g: g.ask(0) == 200, 0.2)
    for g in gateways:
        settle(gateways, 60)
        g.grow(args.routes)
    settle(gateways, 120)
    for i in range(args.routes, args.routes + args.rounds):
        for g in gateways:
            g.time_new_route(i)
            settle(gateways, 20)
    say("resting")
    time.sleep(args.rest)
    report(*gateways, args)


if __name__ == "__main__":
    main()
