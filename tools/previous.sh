#!/usr/bin/env bash
# Puts the program and the charts of an earlier commit into .cache/previous, for the test of upgrades. The commit is $1,
# else the last release, else the one before HEAD. Does nothing when they are there already.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

name=${1:-$(git describe --tags --abbrev=0 --match 'v*' HEAD~ 2>/dev/null || echo HEAD~)}
commit=$(git rev-parse --verify --quiet "$name^{commit}") || {
	echo "previous: this clone has no commit $name; run git fetch --unshallow, or name one: make PREVIOUS=COMMIT" >&2
	exit 1
}
dir=$PWD/.cache/previous
[[ ! -e $dir/$commit ]] || exit 0

source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive "$commit" | tar -x -C "$source"
rm -rf "$dir"
go build -C "$source" -o "$dir/" ./cmd/chancery
cp -rL "$source/charts" "$dir"
touch "$dir/$commit"
