#!/usr/bin/env bash
# Runs the tests of the packages that $2 names $1 times each, more at once than there are processors, so that each is
# disturbed by others, and prints how often each package failed. What ran is kept in .cache/flaky/ID, where ID stands for
# the sources: after an interruption the same command goes on there. JOBS sets how many run at once.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
count=$1 patterns=$2

sources() { git ls-files --stage && git diff && git ls-files -z --others --exclude-standard | xargs -0r sha256sum; }
id=$(sources | sha256sum | cut -c1-12)
export FLAKY=$PWD/.cache/flaky/$id
mkdir -p "$FLAKY"
echo "flaky: logs of failures are in .cache/flaky/$id"

names=()
while read -r package; do
	name=${package//\//-}
	mkdir -p "$FLAKY/$name"
	[[ -e $FLAKY/$name/test ]] || go test -c -vet=off -o "$FLAKY/$name/test" "./$package"
	[[ ! -e $FLAKY/$name/test ]] || names+=("$name $package") # else it has no tests
done < <(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}' $patterns | sed -n "s|^$PWD/||p")

one() { # name, package, number of the run
	local log=$FLAKY/$1/$3
	[[ ! -e $log.ok && ! -e $log.failed ]] || return 0
	if (cd "$2" && "$FLAKY/$1/test" -test.shuffle=on -test.timeout=30m) >"$log" 2>&1; then
		rm "$log"
		touch "$log.ok"
	else
		mv "$log" "$log.failed"
		echo "flaky: $2 failed in run $3"
	fi
}
export -f one
for ((run = 1; run <= count; run++)); do
	printf "%s $run\n" "${names[@]}"
done | xargs -L 1 -P "${JOBS:-$((2 * $(nproc)))}" bash -c 'one "$@"' one

failures=0
for name in "${names[@]}"; do
	read -r name package <<<"$name"
	mapfile -t failed < <(find "$FLAKY/$name" -name '*.failed')
	printf '%4d of %d failed  %s\n' "${#failed[@]}" "$count" "$package"
	((${#failed[@]} == 0)) || grep -hE '^(--- FAIL|panic:|WARNING: DATA RACE)' "${failed[@]}" | sed 's/ (.*//' | sort | uniq -c | sed 's/^/     /'
	failures=$((failures + ${#failed[@]}))
done
((failures == 0))
