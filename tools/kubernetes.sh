#!/usr/bin/env bash
# Builds what tests need of Kubernetes from the pinned sources in tools/kubernetes into .cache/kubernetes/ID/, where ID
# stands for these sources, and lets .cache/kubernetes/current name that folder. Does nothing when it is there already.
# Prints the folder. The first time takes about ten minutes of one core; Go's build cache makes the next ones short.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
source=$root/tools/kubernetes
cache=$root/.cache/kubernetes

if [[ -n ${CHANCERY_KUBERNETES:-} ]]; then
	[[ -x $CHANCERY_KUBERNETES/kubeparts && -x $CHANCERY_KUBERNETES/testbed ]] || {
		echo "kubernetes: CHANCERY_KUBERNETES names $CHANCERY_KUBERNETES, which lacks kubeparts or testbed; unset it and run make kubernetes" >&2
		exit 1
	}
	echo "$CHANCERY_KUBERNETES"
	exit 0
fi

cd "$source"
id=$({
	go env GOVERSION GOOS GOARCH
	find . -type f ! -name '*_test.go' ! -name '*.md' -print0 | LC_ALL=C sort -z | xargs -0 sha256sum
	sha256sum <"$root/tools/kubernetes.sh"
} | sha256sum | cut -c1-16)

if [[ ! -e $cache/$id/complete ]]; then
	mkdir -p "$cache"
	work=$(mktemp -d "$cache/work.XXXXXX")
	trap 'rm -rf "$work"' EXIT
	echo "kubernetes: building into .cache/kubernetes/$id" >&2
	# go build does not link again what has not changed.
	for name in kubeparts testbed echo kubectl; do
		[[ ! -e $cache/current/$name ]] || cp "$cache/current/$name" "$work/"
	done
	# Charts and clients ask the API server for its version.
	version=k8s.io/component-base/version.gitVersion=$(go list -m -f '{{.Version}}' k8s.io/kubernetes)
	go build -ldflags="-s -w -X $version" -o "$work/" ./cmd/... k8s.io/kubernetes/cmd/kubectl >&2
	cp images.yaml "$work/"
	mkdir "$work/envtest"
	ln -s ../kubeparts "$work/envtest/etcd"
	ln -s ../kubeparts "$work/envtest/kube-apiserver"
	ln -s ../kubectl "$work/envtest/kubectl"

	go mod download sigs.k8s.io/gateway-api
	api=$(go list -m -f '{{.Dir}}' sigs.k8s.io/gateway-api)
	for channel in standard experimental; do
		mkdir -p "$work/crds/gateway-api/$channel"
		cp "$api/config/crd/$channel/"gateway.networking*.yaml "$work/crds/gateway-api/$channel/"
	done
	chmod -R u+w "$work/crds"
	chmod 755 "$work"
	touch "$work/complete"
	# A rename, so that a kill never leaves half of it; when another run was faster, its folder stays.
	mv -T "$work" "$cache/$id" 2>/dev/null || [[ -e $cache/$id/complete ]]
fi

if [[ $(readlink "$cache/current" || true) != "$id" ]]; then
	ln -s "$id" "$cache/current.$$"
	mv -T "$cache/current.$$" "$cache/current"
	# Tests may still be running from the folder before, and start its programs again; what is a day old goes.
	find "$cache" -mindepth 1 -maxdepth 1 -type d ! -name "$id" -mtime +0 -exec rm -rf {} +
fi
echo "$cache/$id"
