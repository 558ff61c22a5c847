#!/usr/bin/env bash
# Prints the licences and notices of everything that is linked into chancery and chancery-install, on any system.
# It fails for a package whose licence go-licenses does not know, or forbids.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
GOROOT=$(go env GOROOT) # go-licenses tells the standard library by it
export GOROOT LC_ALL=C

mkdir -p "$work/all/go"
# Some distributions move the licence one level up.
cp "$GOROOT/LICENSE" "$work/all/go" 2>/dev/null || cp "$GOROOT/../LICENSE" "$work/all/go"
for program in cmd/chancery cmd/chancery-install; do
	for system in linux darwin; do
		(cd $program && GOOS=$system GOARCH=amd64 go-licenses save . --ignore github.com/chancery-dev/chancery \
			--save_path "$work/one" --force --logtostderr=false --log_dir "$work" --stderrthreshold ERROR)
		chmod -R u+w "$work/one"
		cp -R "$work/one/." "$work/all"
	done
done

cat <<'TEXT'
Chancery includes the following software, unchanged. The SBOMs give the versions, and go mod download fetches the
source of each by its name and version. The image also has the root certificates of Mozilla's NSS, under the Mozilla
Public License 2.0, from the module golang.org/x/crypto/x509roots/fallback.

TEXT
cd "$work/all"
find . -type f -iregex '.*/\(\(un\)?licen[cs]e\|copying\|notice\)[^/]*' ! -name '*.go' -printf '%P\0' | sort -z | xargs -0 tail -v -n +1
