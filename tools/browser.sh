#!/usr/bin/env bash
# Prepares .cache/browser for the tests of the console: a link to Chromium, and the pinned packages of npm that
# drive it. As root, it installs Debian's Chromium, Node.js and npm if they are missing. Otherwise it says what is
# missing and succeeds, and make test leaves those tests out.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
dir=$root/.cache/browser
pinned=$root/internal/test/browser
[[ -x $dir/chromium ]] && cmp -s "$pinned/package-lock.json" "$dir/package-lock.json" && exit

missing=()
command -v chromium >/dev/null || missing+=(chromium)
command -v npm >/dev/null || missing+=(nodejs npm)
if ((${#missing[@]})); then
	if ((EUID != 0)) || ! command -v apt-get >/dev/null; then
		echo "browser: the console is not tested in a browser; install ${missing[*]}, and run make browser" >&2
		exit
	fi
	apt-get update >&2
	DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${missing[@]}" >&2
fi
mkdir -p "$dir"
rm -f "$dir/chromium"
cp "$pinned/package.json" "$pinned/package-lock.json" "$dir/"
(cd "$dir" && npm ci --ignore-scripts --no-audit --no-fund >&2)
ln -s "$(command -v chromium)" "$dir/chromium"
