#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Checks the format, runs vet, and runs the tests that need no root, no server and no download beyond Go modules.
# It ends with a list of what it has left out.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/kit/scripts/goenv.sh
. test/kit/scripts/gotest.sh

unformatted=$(gofmt -l agent bpf cmd gossip internal proxy test)
[ -z "$unformatted" ] || { printf 'run gofmt -w on:\n%s\n' "$unformatted" >&2; exit 1; }
go vet ./...

# The other folders of test/ have no tests for -short. They would only be linked and then skipped.
packages=(./agent/... ./cmd/... ./gossip/... ./internal/... ./proxy/... ./test/{bench,kit,rules}/...)

events=$(mktemp)
trap 'rm -f "$events"' EXIT
status=0
go_test "$events" -short -count=1 -p 4 "${packages[@]}" || status=$?

printf '\nNot part of make quick: bpf, test/suites, test/oracles and test/hosts\n'
print_left_out "$events"
[ "$status" = 0 ] || print_failures "$events" 'go test -short' >&2
exit "$status"
