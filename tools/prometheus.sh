#!/usr/bin/env bash
# Unpacks Prometheus from Debian's package into .cache/prometheus, and prints the folder. Nothing is installed.
# Without apt it says so and succeeds, and make test leaves those tests out.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
dir=$root/.cache/prometheus
if [[ ! -x $dir/promtool ]]; then
	if ! command -v apt-get >/dev/null; then
		echo "prometheus: the alerts are not tested; put prometheus and promtool into .cache/prometheus" >&2
		exit
	fi
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	chmod 755 "$work"
	cd "$work"
	# With package lists of its own, apt needs no root.
	mkdir -p lists/partial cache
	apt=(apt-get -qq -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work/cache")
	{ "${apt[@]}" update && "${apt[@]}" download prometheus; } >&2
	dpkg -x prometheus_*.deb unpacked
	mkdir -p "$dir"
	mv unpacked/usr/bin/prometheus "$dir/"
	mv unpacked/usr/bin/promtool "$dir/"
fi
echo "$dir"
