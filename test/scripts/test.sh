#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs all tests in phases, so that no build, simulation or load test competes with a real deadline. With arguments, it
# runs go test with those instead. Each phase ends with the skipped and the failed tests, and their reasons.
set -euo pipefail
cd "$(dirname "$0")/../.."
. test/scripts/goenv.sh
CURFEW_TEST_MISSING=$(test/scripts/setup.sh missing) # see peers.Unavailable
export CURFEW_TEST_MISSING

run() {
	go tool -modfile=test/internal/tools/go.mod gotestsum --format pkgname --format-icons text \
		--format-hide-empty-pkg -- "$@"
}
if [ $# -gt 0 ]; then
	CGO_ENABLED=1 run "$@"
	exit
fi

failed=()
phase() {
	printf '== %s (after %d s)\n' "$1" "$SECONDS"
	run -vet=off -timeout 20m "${@:2}" || failed+=("$1")
}
export GOGC=400 # linkers and simulations trade memory for time
as_shipped=(-exec 'env -u GOGC') # agents keep their own setting
builds='Test(Build[A-Z]|ListsOnlyGrow|ListsHaveAll|APIDiff)' # these tests run a compiler or npm
loads='Test.*UpgradesUnderLoad' # these take all processors for as long as they last
with_deadlines='/curfew/(bpf|proxy|agent/enforcer|test/[a-z0-9]+)$'
without_deadlines='/curfew/test/(bench|house|model|mutants|scripts|sim)$'
all=$(go list ./...)
mapfile -t building < <(grep -rlE --include '*_test.go' "^func $builds" ./* | xargs dirname | sort -u)
mapfile -t timed < <(grep -E "$with_deadlines" <<<"$all" | grep -vE "$without_deadlines")
mapfile -t untimed < <(grep -E "$without_deadlines" <<<"$all" | grep -v /model$; grep -vE "$with_deadlines" <<<"$all")

go list -test -deps -export ./... >/dev/null # compiles all tests
export CURFEW_TEST_PROGRAMS=$PWD/bin/test # see harness.Binary
go build -o "$CURFEW_TEST_PROGRAMS/" ./cmd/curfew ./cmd/curfew-demo
for dir in /usr/lib/postgresql/*/bin; do PATH=$dir:$PATH; done # Debian's wrapper of psql takes 0.1 s to start
phase "model of the cluster protocol" ./test/model
# No other result is cached: go test does not know that a test builds the agent, and would skip it after a change there.
phase "builds" -count=1 -run "^$builds" "${building[@]}"
phase "unit tests and simulations" -count=1 -skip "^$builds" -p 4 "${untimed[@]}"
phase "upgrades under load" -count=1 "${as_shipped[@]}" -run "^$loads" ./test/upgrade
# Each of these packages has a network namespace of its own, and runs several tests at a time. Those that mostly
# wait run beside the longest ones. A fourth package would leave a browser too little of two processors.
phase "tests in real time" -count=1 "${as_shipped[@]}" -skip "^$builds|^$loads" -p 3 \
	./test/{databases,tunnels,signin,zero,hostile,certificates} ./bpf ./test/{web,cluster} ./proxy \
	./test/{soak,dashboard,upgrade,e2e,clients,compat} "${timed[@]}"

printf '== done (after %d s)\n' "$SECONDS"
[ ${#failed[@]} = 0 ] || { printf 'failed: %s\n' "${failed[@]}" >&2; exit 1; }
