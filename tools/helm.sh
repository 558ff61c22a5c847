#!/usr/bin/env bash
# Builds helm, of the version that tools/release/go.mod pins, at .cache/helm/VERSION/helm.
# Does nothing when it is there already. Prints the path of the binary.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$root/tools/release"

version=$(awk '$1 == "helm.sh/helm/v4" { sub(/^v/, "", $2); print $2 }' go.mod)
binary=$root/.cache/helm/$version/helm
if [[ ! -x $binary ]]; then
	mkdir -p "$(dirname "$binary")"
	# A rename, so that two runs at once, or a kill, never leave half a binary.
	go build -o "$binary.$$" helm.sh/helm/v4/cmd/helm
	mv "$binary.$$" "$binary"
fi
echo "$binary"
