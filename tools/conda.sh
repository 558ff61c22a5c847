#!/usr/bin/env bash
# Installs the programs that tools/conda.txt pins from conda-forge, into .cache/conda/bin. Does nothing when they are
# there already.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

dir=$PWD/.cache/conda
! cmp -s tools/conda.txt "$dir/conda.txt" || exit 0
command -v micromamba >/dev/null || {
	echo "conda: micromamba fetches the tools for a release; install it, or use make installer image, which need only Go" >&2
	exit 1
}
rm -rf "$dir"
# Without dependencies: go-licenses would bring a second Go.
micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge --no-deps --file tools/conda.txt
cp tools/conda.txt "$dir"
