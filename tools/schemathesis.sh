#!/usr/bin/env bash
# Installs schemathesis, with the versions in tools/schemathesis.txt, under .cache/schemathesis. It needs Python 3.11 or later.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
dir=$root/.cache/schemathesis
if ! cmp -s "$root/tools/schemathesis.txt" "$dir/installed.txt"; then
	rm -rf "$dir"
	python3 -m venv "$dir"
	"$dir/bin/pip" install --quiet --no-compile --no-deps --requirement "$root/tools/schemathesis.txt"
	cp "$root/tools/schemathesis.txt" "$dir/installed.txt"
fi
