#!/usr/bin/env bash
# Runs compare.py, or the script that SCRIPT names, in a lab with one cluster. $1 is the program envoy-gateway, and $2 the folder with its resource definitions.
# Further arguments go to the script.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
[[ -x ${1:-} && -d ${2:-} ]] || { echo "compare: name Envoy Gateway's program and definitions; see tools/compare/README.md" >&2; exit 64; }
kubernetes=$(realpath "${CHANCERY_KUBERNETES:-$root/.cache/kubernetes/current}")
lab=$(mktemp -d)/lab
trap 'rm -rf "$(dirname "$lab")"' EXIT

# The lab runs copies of both programs, by which compare.py finds their processes.
mkdir "$lab.bin"
cp "${CHANCERY_BIN:-$root/bin/chancery}" "$lab.bin/chancery"
cp "$1" "$lab.bin/envoy-gateway"
cat "$kubernetes/images.yaml" - >"$lab.images" <<END
  - {match: "envoyproxy/gateway*", entrypoint: ["$lab.bin/envoy-gateway"], commands: {envoy-gateway: ["$lab.bin/envoy-gateway"]}}
END

CHANCERY_BIN=$lab.bin/chancery ENVOY=$("$root/tools/envoy.sh") PATH=$kubernetes:$PATH \
	"$kubernetes/testbed" run -dir "$lab" -images "$lab.images" -apply "$kubernetes/crds/gateway-api/standard" -- \
	python3 -B "$root/tools/compare/${SCRIPT:-compare.py}" --helm "$("$root/tools/helm.sh")" --peer-crds "$(realpath "$2")" "${@:3}"
