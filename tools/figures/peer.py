"""Runs a comparison with Envoy Gateway, and writes its table into docs/explanation/performance.md."""

import argparse

from page import Page

SCRIPTS = {"compare": "compare.py", "compare-suite": "suite.py"}  # by the target of make


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", choices=SCRIPTS)
    parser.add_argument("peer", help="Envoy Gateway's program")
    parser.add_argument("peer_crds", help="the folder with its own resource definitions")
    args = parser.parse_args()
    if not args.peer or not args.peer_crds:
        parser.error("set PEER and PEER_CRDS; tools/compare/README.md says what they are")
    page = Page("performance", args.target)
    page.begin()
    print(f"progress is in {page.raw}/peer.txt")
    page.record("peer", "env", f"SCRIPT={SCRIPTS[args.target]}", "tools/compare/run.sh", args.peer, args.peer_crds)
    print(page.output("peer"))
    page.write("\n".join(line for line in page.output("peer").splitlines() if line.startswith("|")))


if __name__ == "__main__":
    main()
