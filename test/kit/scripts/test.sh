#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs tests in phases, after it has installed what they need. test/kit/cmd/phases/plan.go says which package is in
# which phase. Any user can run it: it ends with what it has left out, and with what has failed.
# The JSON output stays in bin/test.
#
#	test.sh main    for make test; with RACE=1, the unit tests run under the race detector
#	test.sh long    for make test-long; with MODELS=0, without its first phase
#	test.sh models  only that phase: builds of releases, models and simulations, which have no short deadlines
#	test.sh race    only the unit tests, under the race detector
set -euo pipefail
part=${1:-main}
[[ $part == @(main|long|models|race) ]] || { echo "usage: test.sh [main|long|models|race]" >&2; exit 2; }
[ "${RACE:-}" != 0 ] || RACE=
[ "$part" != race ] || RACE=1
cd -P "$(dirname "$0")/../../.."
. test/kit/scripts/goenv.sh
. test/kit/scripts/gotest.sh

export CURFEW_TEST_PROGRAMS=$PWD/bin/test # see harness.Binary
{ mkdir -p bin/test && [ -w bin/test ]; } 2>/dev/null || CURFEW_TEST_PROGRAMS=$(mktemp -d) # another user's checkout
phases=$CURFEW_TEST_PROGRAMS/phases
results=$CURFEW_TEST_PROGRAMS/$part
rm -rf "$results"
mkdir "$results"

# set_up installs the programs of those tests that can run here.
set_up() {
	local lacks group=${part/race/unit}
	group=${group/models/long}
	lacks=$("$phases" lacks)

	if [ -n "$lacks" ]; then
		echo "== The kernel's enforcement cannot be tested here: $lacks"
		[ "${CI:-false}" = false ] ||
			{ echo "CI is set, so nothing may be skipped: run this as root on a host, or unset CI" >&2; exit 1; }
		group=unit
	fi

	if [ "$(id -u)" = 0 ]; then
		test/kit/scripts/setup.sh "$group" ${RACE:+race} || echo "== going on with the programs that are installed" >&2
	fi
}

# long_only_programs prints the programs that make test-long installs, and make test does not.
long_only_programs() {
	LIST=1 test/kit/scripts/setup.sh long | grep -vxFf <(LIST=1 test/kit/scripts/setup.sh main)
}

# phase runs the tests of a phase. The variable "under" can have a command that starts each test program.
phase() { # NAME TITLE FLAG...
	local list packages command='go test'
	[[ $* != *' -race'* ]] || command='CGO_ENABLED=1 go test -race'
	printf '== %s (after %d s)\n' "$2" "$SECONDS"
	list=$("$phases" list "$1" "${all[@]}")
	mapfile -t packages <<<"$list"

	go_test "$results/$1.json" -timeout 20m -exec "${under:-} '$phases' exec $1 '$PWD' '$results/cpu.txt'" \
		"${@:3}" "${packages[@]}" || failed+=("$2$(print_failures "$results/$1.json" "$command")")
}

unit_tests() {
	if [ -n "${RACE:-}" ]; then
		CGO_ENABLED=1 under=$as_root \
			phase unit "unit tests under the race detector" -race -p 3
	else
		under=$as_root \
			phase unit "unit tests" -p 5
	fi
}

models() {
	phase long-tools "builds of releases, models and simulations" -p 3
}

print_cpu_times() {
	awk '{ cpu[$2] += $1; cpu["all"] += $1 } END { for (p in cpu) if (cpu[p] >= 1) printf "%6.0f %s\n", cpu[p], p }' \
		"$results/cpu.txt" | sort -rn | pr -3 -t -w 120 | expand
}

go build -o "$phases" ./test/kit/cmd/phases
set_up

printf '== compiling (after %d s)\n' "$SECONDS"
export GOGC=400          # compilers, linkers and simulations trade memory for time
as_shipped='env -u GOGC' # agents keep their own setting
go build -o "$CURFEW_TEST_PROGRAMS/" ./cmd/curfew ./cmd/curfew-demo
go list -test -deps -export ./... >/dev/null
[ -z "${RACE:-}" ] || CGO_ENABLED=1 go list -race -deps -export ./cmd/... >/dev/null

with_tests=$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}' ./...)
mapfile -t all <<<"${with_tests//"$PWD/"/}"
for dir in /usr/lib/postgresql/*/bin; do PATH=$dir:$PATH; done # Debian's wrapper of psql takes 0.1 s to start

# A suite with agents runs several tests at a time. A fourth suite would leave a browser too little of two processors.
failed=()
case $part in
main)
	CURFEW_TEST_LONG_ONLY=$(long_only_programs)
	export CURFEW_TEST_LONG_ONLY # see peers.Find
	phase tools "builds and rules for the source"
	unit_tests
	under=$as_shipped \
		phase agents "real agents, servers and browsers" -p 3
	;;
long)
	[ "${MODELS:-}" = 0 ] || models
	under=$as_shipped \
		phase loads "upgrades under load"
	under=$as_shipped \
		phase long-agents "oracles, upgrades and the matrix of clients" -p 3
	;;
models) models ;;
race) unit_tests ;;
esac

printf '== done (after %d s); the JSON output is in %s\n' "$SECONDS" "${results#"$PWD/"}"
printf '\nCPU seconds of the tests, with their agents, servers and clients:\n'
print_cpu_times
print_left_out "$results"/*.json
[ "$part" != main ] || printf '\n"make test-long" runs the rest: oracles, loads, upgrades, more clients and more scenarios.\n'
[ ${#failed[@]} = 0 ] || { printf '\nfailed: %s\n' "${failed[@]}" >&2; exit 1; }
