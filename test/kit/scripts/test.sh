#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs tests in phases, after it has installed what they need. test/kit/cmd/phases says which test is in which phase.
# Any user can run it: it ends with what it has left out, and with what has failed. The JSON output stays in bin/test.
#
#	test.sh main        for make test; with RACE=1, the unit tests run under the race detector
#	test.sh long        for make test-long; with MODELS=0, without its first phase
#	test.sh models      only that phase: builds of releases, models and simulations, which have no short deadlines
#	test.sh simulation  only the simulations
#	test.sh spin        only the models
#	test.sh guards      the tests outside make test that a mutant names, unless they are long
#	test.sh race        only the unit tests, under the race detector
#	test.sh concurrent  the same, for the concurrent packages and without their slow tests
#
# With SECOND_TRY=1, a failed test with real agents runs once more. If it then passes, it is reported as flaky.
set -euo pipefail
part=${1:-main}
[ "${RACE:-}" != 0 ] || RACE=

# The first group of setup.sh is what the tests of a part may use.
case $part in
main) groups=(core ${RACE:+extra race}) ;;
guards) groups=(extra) ;;
race) groups=(extra race) ;;
concurrent) groups=(unit race) ;;
long | models) groups=(long) ;;
spin) groups=(spin) ;;
simulation) groups=(node) ;;
*)
	echo "test.sh: there is no part $part: the top of $0 lists them" >&2
	exit 2
	;;
esac

cd -P "$(dirname "$0")/../../.."
. test/kit/scripts/goenv.sh
. test/kit/scripts/gotest.sh
. test/kit/scripts/steps.sh

export CURFEW_TEST_PROGRAMS=$PWD/bin/test # see harness.Binary
{ mkdir -p bin/test && [ -w bin/test ]; } 2>/dev/null || CURFEW_TEST_PROGRAMS=$(mktemp -d) # another user's checkout
phases=$CURFEW_TEST_PROGRAMS/phases
results=$CURFEW_TEST_PROGRAMS/$part
rm -rf "$results"
mkdir "$results"
failed=()
trap 'exit 130' INT TERM # gotestsum exits by itself on these, so the next phase would start

# set_up installs the programs of those tests that can run here.
set_up() {
	local lacks
	lacks=$("$phases" lacks)

	# A machine that has all programs would not notice otherwise that a tier fails on a fresh one. See peers.Find.
	CURFEW_TEST_LATER=$(comm -23 <(LIST=1 test/kit/scripts/setup.sh long) <(LIST=1 test/kit/scripts/setup.sh "${groups[@]}"))
	export CURFEW_TEST_LATER

	if [ -n "$lacks" ]; then
		echo "== The kernel's enforcement cannot be tested here: $lacks"
		[ "${CI:-false}" = false ] ||
			{ echo "CI is set, so nothing may be skipped: run this as root on a host, or unset CI" >&2; exit 1; }
		[ "${groups[0]}" != core ] || groups[0]=unit
	fi

	if [ "$(id -u)" = 0 ]; then
		test/kit/scripts/setup.sh "${groups[@]}" || echo "== going on with the programs that are installed" >&2
	fi

	[ -d test/kit/oidc/node_modules ] || echo "setup: the tests will install npm packages in test/kit/oidc/node_modules"
	# Without privileges, kit.Isolate uses a user namespace, from which a test can't reach the registry.
	[ -z "$lacks" ] || go test -count=1 -vet=off ./test/kit/harness -run '^TestBuildNPMPackages$' || failed+=("npm packages")
}

build_programs() {
	step "building the programs"
	go build -o "$CURFEW_TEST_PROGRAMS/" ./cmd/curfew ./cmd/curfew-demo
}

# run_selection runs what phases has selected. The variable "under" can have a command that starts each test program.
run_selection() { # RUN PACKAGES FLAG...
	local packages
	mapfile -t packages <<<"$2"
	go_test "$1.json" -count=1 -timeout 20m -exec "${under:-} '$phases' exec '$1'" "${@:3}" "${packages[@]}"
}

# passes_again gives the failed tests of a phase their second try. The first log of each stays in flaky.txt.
passes_again() { # NAME FLAG...
	local run=$results/$1 packages
	[ -n "${SECOND_TRY:-}" ] && [[ $1 == @(core|guards) ]] || return 1
	packages=$("$phases" again "$1" "$run" "$run-again") || return 1

	step "a second try for the failed tests"
	run_selection "$run-again" "$packages" "${@:2}" || return 1
	print_logs "$run.json" >>"$results/flaky.txt"
}

phase() { # NAME TITLE FLAG...
	local run=$results/$1 packages command='go test'
	[[ $* != *' -race'* ]] || command='CGO_ENABLED=1 go test -race'
	step "$2"
	packages=$("$phases" select "$1" "$run" "${all[@]}")

	run_selection "$run" "$packages" "${@:3}" || passes_again "$1" "${@:3}" ||
		failed+=("$2$(print_failures "$run.json" "$command")")
}

# with_agents runs a phase with real agents. They keep their own setting for the garbage collector. A suite runs several
# tests at a time, so a fourth suite would leave a browser too little of two processors.
with_agents() { # NAME TITLE
	step "compiling"
	# No compiler should compete with the deadlines of the first suites. go test repeats any error.
	"$phases" select "$1" "$results/$1" "${all[@]}" | xargs go list -test -deps -export &>/dev/null || true
	under='env -u GOGC' phase "$1" "$2" -p 3
}

with_race_detector() { # NAME TITLE FLAG...
	CGO_ENABLED=1 phase "$@" -race -p 3
}

# unit_tests lets go test reuse the results of unchanged packages, which it then doesn't link either. See kit.Uncached.
unit_tests() {
	local list others packages
	step "unit tests"
	list=$("$phases" select unit "$results/unit" "${all[@]}")
	mapfile -t packages <<<"$list"
	others=$("$phases" others "${all[@]}")

	# Even sockets and files are the kernel's work. The flags are a part of the cache's key, so another kernel starts afresh.
	others+="|^kernel $(uname -r | tr -c '[:alnum:]\n' .)"

	CURFEW_TEST_CACHED=1 go_test "$results/unit.json" -timeout 20m -p 5 -skip "$others" "${packages[@]}" ||
		failed+=("unit tests$(print_failures "$results/unit.json" 'go test')")
}

models() {
	phase long-tools "builds of releases, models and simulations" -p 3
}

print_cpu_times() {
	awk '{ cpu[$2] += $1 } END { for (p in cpu) if (cpu[p] >= 1) printf "%6.0f %s\n", cpu[p], p }' \
		"$results/cpu.txt" | sort -rn | pr -3 -t -w 120 | expand
}

step "set-up"
export GOGC=400 # compilers, linkers and simulations trade memory for time
go build -o "$phases" ./test/kit/cmd/phases
set_up

with_tests=$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}' ./...)
mapfile -t all <<<"${with_tests//"$PWD/"/}"
for dir in /usr/lib/postgresql/*/bin; do PATH=$dir:$PATH; done # Debian's wrapper of psql takes 0.1 s to start

tier="test.sh $part" budget=none
case $part in
main)
	tier="make test" budget="120 wall and 240 CPU after a typical change; 300 and 600 on a fresh machine"
	build_programs
	if [ -n "${RACE:-}" ]; then
		with_race_detector race "unit tests under the race detector"
	else
		unit_tests
	fi
	with_agents core "the core: real agents, servers and a browser"
	;;
long)
	tier="make test-long"
	build_programs
	[ "${MODELS:-}" = 0 ] || models
	with_agents agents "more scenarios with real agents"
	with_agents loads "upgrades under load"
	with_agents long-agents "oracles, upgrades and the matrix of clients"
	;;
models)
	build_programs
	models
	;;
simulation)
	all=(test/oracles/simulation test/oracles/deadlines)
	phase long-tools "simulations"
	;;
spin)
	all=(test/oracles/models)
	phase long-tools "models"
	;;
guards)
	build_programs
	with_agents guards "tests that a mutant names"
	;;
race) with_race_detector race "unit tests under the race detector" ;;
concurrent) with_race_detector race-concurrent "concurrent packages under the race detector" -short ;;
esac

printf '== done; the JSON output is in %s\n' "${results#"$PWD/"}"
printf '\nCPU seconds of the uncached tests, with their agents, servers and clients:\n'
print_cpu_times
print_times "$tier" "$budget"
[ "$part" = concurrent ] || print_left_out "$results"/*.json # what -short skips here runs in other steps or tiers
[ "$part" != main ] || printf '\n"make test-long" runs the rest: more scenarios and clients, oracles, loads and old releases.\n'
[ ! -e "$results/flaky.txt" ] || { printf '\nFLAKY: these failed, and passed on the second try.\n' && cat "$results/flaky.txt"; }
[ ${#failed[@]} = 0 ] || { printf '\nfailed: %s\n' "${failed[@]}" >&2; exit 1; }
