#!/usr/bin/env bash
# Checks the release in dist, whose version is $1: a clone at another path makes the same files, every part has that
# version, and the tutorial passes with the programs of the archive.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
version=$1

die() {
	echo "test-release: $1" >&2
	exit 1
}

[[ -z $(git status --porcelain) ]] || die "commit your changes first: the clone would lack them"
(cd dist && sha256sum --check --quiet checksums.txt)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
(
	umask 027
	git clone --quiet . "$work/clone"
	mkdir "$work/clone/.cache"
	ln -s "$PWD/.cache/conda" "$PWD/.cache/helm" "$work/clone/.cache"
	TZ=Asia/Tokyo make -C "$work/clone" release
)
diff --recursive --brief dist "$work/clone/dist" || die "a second build made other files"
echo "test-release: a second build made the same files"

mkdir "$work/bin"
tar -xzf "dist/chancery_${version}_linux_$(go env GOHOSTARCH).tar.gz" -C "$work/bin"
[[ $("$work/bin/chancery" version -o name) == "$version" ]] || die "the program's version is not $version"
image=$("$(tools/helm.sh)" template chancery "dist/chancery-$version.tgz" --set image.repository=released | grep -o 'released:[^"]*' | sort -u)
[[ $image == "released:$version" ]] || die "the chart runs $image, not the version $version"

# The testbed has no container runtime, and runs CHANCERY_BIN for the image. So that must be the image's program.
in_image() {
	for layer in dist/image/blobs/sha256/*; do
		tar -xzOPf "$layer" --wildcards '*ko-app/chancery' 2>/dev/null | cmp -s - "$1" && return
	done
	return 1
}
in_image "$work/bin/chancery" || die "the image has another program than the archive"
CHANCERY_BIN=$work/bin/chancery go test -vet=off -count=1 -timeout 30m -run 'TestInstall/tutorial' ./internal/test/e2e/install
