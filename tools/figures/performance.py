"""Measures Chancery, and writes a table of docs/explanation/performance.md."""

import re

from page import Page

PAGE = Page("performance")

# The package, the pattern and the -benchtime of each benchmark.
BENCHMARKS = {
    "hostnames": ("./internal/test/measure", "BenchmarkHostnames$", "1x"),
    "propagation": ("./internal/test/measure", "Propagation$/tls", "1x"),
    "request": ("./internal/test/measure", "BenchmarkRequest$", "1x"),
    "compile": ("./projector/compile", "Compile$/^one$/tls-100/^(100|10000)$", "300x"),
    "caches": ("./xds", "Caches$/clients=100$", "3x"),
    "gossip": ("./xds/gossip", "Gossip$/edges=50$", "10x"),
    "ledger": ("./ledger/boltstore", "Ingest$/prepared=true/batch=100$", "1s"),
    "members": ("./internal/test/measure", "BenchmarkMembers$", "1x"),
    "pages": ("./console", "Pages$", "1x"),
}


def measure():
    PAGE.begin()
    for name, (package, pattern, time) in BENCHMARKS.items():
        PAGE.record(name, "go", "test", "-vet=off", "-run", "^$", "-bench", pattern, "-benchtime", time, "-timeout", "30m", package)
    PAGE.record("hubs", "go", "test", "-vet=off", "-count=1", "-tags=soak,grpcnotrace", "-v", "-run=TestTimeOfAChange$", "./internal/test/e2e")


def results(name):
    """Returns the figures of a part by benchmark and unit."""
    found = {}
    for line in PAGE.output(name).splitlines():
        if match := re.match(r"Benchmark(\S+?)(?:-\d+)?\s+\d+\s+(.*)", line):
            words = match[2].split()
            found[match[1]] = dict(zip(words[1::2], map(float, words[::2])))
    return found


def number(value):
    return f"{value:,.0f}" if value >= 100 or value == int(value) else f"{value:.2g}" if value < 10 else f"{value:.0f}"


def row(what, unit, ours, theirs, other):
    ratio = f"{ours / theirs:.2g}" if ours and theirs else ""
    return f"| {what} | {number(ours)} {unit} | {other}: {number(theirs)} {unit} | {ratio} |".replace("  ", " ")


def rows():
    yield "| less is better | Chancery | compared with | ratio |\n|---|--:|---|--:|"
    for name, r in results("hostnames").items():
        hostnames = int(name.split("/")[-1])
        yield row(f"A new HTTPRoute beside {hostnames:,}, from a directory", "ms", r["tls-new-route-ms"], r["cleartext-new-route-ms"], "in cleartext")
        yield row(f"A request to the dearest of three hostnames among {hostnames:,}", "µs", r["tls-dearest-µs"], r["tls-cheapest-µs"], "the cheapest")
    for name, r in results("propagation").items():
        routes = int(name.split("/")[-1])
        yield row(f"A changed route among {routes:,} is served after", "ms", r["product-p50-ms"], r["floor-p50-ms"], "the floor")
    three, one = (float(re.search(rf"{name}_ms (\S+)", PAGE.output("hubs"))[1]) for name in ("three_hubs", "one_hub"))
    yield row("A changed route, with three hubs, is served after", "ms", three, one, "with one")
    few, many = (100 * results("members")[f"Members/{n}"]["s/ten-edits"] for n in (10, 100))
    yield row("A change among 100 clusters of 1,000 objects has its target after", "ms", many, few, "among 10")
    few, many = (results("compile")[f"Compile/one/tls-100/{n}"]["cpu-ms/op"] for n in (100, 10000))
    yield row("Compiling one change among 10,000 routes", "ms", many, few, "among 100")
    r = results("request")["Request"]
    yield row("A request through Envoy, among 10,000 routes of a host", "µs", r["proxied-10000-p50-µs"], r["proxied-10-p50-µs"], "among 10")

    r = results("caches")["Caches/clients=100"]
    yield row("One of 10,000 upstreams reaches 100 xDS clients", "ms", r["ours-ms"], r["linear-ms"], "go-control-plane's LinearCache")
    r = results("gossip")["Gossip/edges=50"]
    took = r["ns/op"] / 1e6
    yield row("A change spreads to 50 edges by gossip", "ms", took, took / r["x-memberlist"], "bare memberlist")
    r = results("ledger")["Ingest/prepared=true/batch=100"]
    yield row("The ledger records one event, in synced batches of 100", "µs", 1e6 / r["events/s"], 1e6 / r["bare-events/s"], "bare bbolt")

    small, large = ({unit[3:]: took for unit, took in page.items() if unit.startswith("ms-")} for page in results("pages").values())
    yield row("The console's slowest page, with 50 routes", "ms", max(small.values()), 100, "our target")
    past, rollback, first = large.pop("past-first"), large.pop("rollback"), large.pop("routes-cold")
    yield row("Opening a past moment, with 10,000 routes and 100,000 events", "ms", past, 3000, "our target")
    yield row("Planning a rollback, at that size", "ms", rollback, 300, "our target")
    yield row("Listing the routes for the first time after a start, at that size", "ms", first, 300, "our target")
    yield row("The slowest other page, at that size", "ms", max(large.values()), 300, "our target")


if __name__ == "__main__":
    measure()
    PAGE.write("\n".join(rows()))
