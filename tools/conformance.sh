#!/usr/bin/env bash
# Runs the conformance suite of Gateway API against the chart, with its default values, in a lab with one cluster.
# tools/conformance/README.md has more.
#
#	conformance.sh build                 build the suite and its backend
#	conformance.sh run CHANNEL [FLAG...] start a lab, run the suite, and stop the lab
#	conformance.sh up CHANNEL            start a lab and keep it until interrupted
#	conformance.sh test [FLAG...]        run the suite in that lab, with the program and the chart as they are now
#	conformance.sh exec COMMAND...       run a command in that lab, such as kubectl
#
# CHANNEL is standard or experimental. The flags go to the suite.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
self=$root/tools/conformance.sh
cache=$root/.cache/conformance
suite=${CHANCERY_CONFORMANCE:-$cache/bin}
kubernetes=$(realpath -m "${CHANCERY_KUBERNETES:-$root/.cache/kubernetes/current}")
program=${CHANCERY_BIN:-$root/bin/chancery}

build() (
	cd "$root/tools/conformance"
	# The suite needs a newer Go than the product. The go command fetches it as a module.
	GOTOOLCHAIN=$(awk '$1 == "toolchain" { print $2 }' go.mod)
	export GOTOOLCHAIN
	go test -vet=off -c -o "$suite/conformance.test" .
	go build -o "$suite/" tool
	rm -rf "$suite/crds"
	cp -R --no-preserve=mode "$(go list -m -f '{{.Dir}}' sigs.k8s.io/gateway-api)/config/crd" "$suite/crds"
	find "$suite/crds" -name kustomization.yaml -delete
)

# lab replaces this process by testbed run or testbed up ($1), in the directory $2, with the definitions of the channel $3.
lab() {
	[[ -d $suite/crds/$3 ]] || { echo "conformance: no channel $3: name standard or experimental, after make suite" >&2; exit 64; }
	mkdir -p "$cache"
	# Pods run a copy of the program, which install replaces while the lab is up.
	sed "s|\${CHANCERY_BIN}|$2/chancery|" "$kubernetes/images.yaml" >"$2.images"
	printf '  - {match: gateway-api/conformance/echo-basic, entrypoint: ["%s"]}\n' "$suite/echo-basic" >>"$2.images"
	ENVOY=$("$root/tools/envoy.sh") exec "$kubernetes/testbed" "$1" -dir "$2" -images "$2.images" -apply "$suite/crds/$3" "${@:4}"
}

# install installs or upgrades the chart, restarts its pods if the program has changed, and removes what a run has left.
install() {
	kubectl delete namespace --selector gateway-conformance --ignore-not-found >/dev/null
	if ! cmp -s "$program" "$TESTBED_DIR/chancery"; then
		cp "$program" "$TESTBED_DIR/chancery.new"
		mv "$TESTBED_DIR/chancery.new" "$TESTBED_DIR/chancery"
		kubectl --namespace chancery delete pod --all >/dev/null
	fi
	"$("$root/tools/helm.sh")" upgrade --install chancery "$root/charts/chancery" --namespace chancery --create-namespace --wait >/dev/null
	kubectl wait gatewayclass chancery --for condition=Accepted --timeout 2m
}

# conform runs the suite. It reads the features to test from the status of the GatewayClass.
# The tests run one at a time, because some create ReferenceGrants that others expect to be missing.
conform() {
	local status=0 project=https://github.com/chancery-dev/chancery
	"$suite/conformance.test" -test.v -test.timeout 40m -disable-parallel-tests -gateway-class chancery \
		-conformance-profiles GATEWAY-HTTP,GATEWAY-GRPC,GATEWAY-TLS,GATEWAY-TCP,GATEWAY-UDP \
		-usable-address 10.101.250.1 -unusable-address 203.0.113.9 \
		-organization chancery-dev -project chancery -url "$project" -contact "$project/issues" \
		-version "v$(awk '$1 == "appVersion:" { print $2 }' "$root/charts/chancery/Chart.yaml")" \
		-report-output "$TESTBED_DIR.yaml" "$@" >"$TESTBED_DIR.log" 2>&1 || status=$?
	# CI keeps no files, so print the end of each failed test's log.
	for name in $(awk '/^    --- FAIL/ { print $3 }' "$TESTBED_DIR.log"); do
		awk -v name="$name/" '/^(===|---) / { own = index($3 "/", name) == 1 } own' "$TESTBED_DIR.log" | tail -n 15 | cut -c -400
	done
	grep -E '^ {0,4}--- FAIL|^panic:' "$TESTBED_DIR.log" || true
	count() { grep -c -E "^    --- $1" "$TESTBED_DIR.log" || true; }
	echo "conformance: $(count PASS) passed, $(count FAIL) failed, $(count SKIP) skipped; see ${TESTBED_DIR#"$root/"}.{log,yaml}"
	return "$status"
}

export PATH=$kubernetes:$PATH
case ${1:-} in
build) build ;;
run) lab run "$cache/${2:-}" "${2:-}" -- "$self" _test -cleanup-base-resources=false "${@:3}" ;;
up) lab up "$cache/lab" "${2:-}" ;;
test) "$self" exec "$self" _test "${@:2}" ;;
exec) exec "$kubernetes/testbed" exec -dir "$cache/lab" -- "${@:2}" ;;
_test)
	install
	conform "${@:2}"
	;;
*)
	sed -n '2,/^set/s/^# \?//p' "$self" >&2
	exit 64
	;;
esac
