#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Checks the format, runs vet, and runs the tests that need no root, no server and no download beyond Go modules.
# It ends with a list of what it has left out.
set -euo pipefail
cd "$(dirname "$0")/../.."
. test/scripts/goenv.sh
. test/scripts/gotest.sh

unformatted=$(gofmt -l agent bpf cmd gossip internal proxy test)
[ -z "$unformatted" ] || { printf 'run gofmt -w on:\n%s\n' "$unformatted" >&2; exit 1; }
go vet ./...

# These suites under test/ have tests for -short. The others would only be linked and then skipped.
quick_suites=' bench compat house internal kit mutants scripts '
packages=(./agent/... ./cmd/... ./gossip/... ./internal/... ./proxy/...)
left_out=(bpf)
for dir in test/*/; do
	if [[ $quick_suites == *" $(basename "$dir") "* ]]; then
		packages+=("./$dir...")
	elif grep -qs '^func Test.*testing.T)' "$dir"*_test.go; then
		left_out+=("${dir%/}")
	fi
done

events=$(mktemp)
trap 'rm -f "$events"' EXIT
status=0
go_test "$events" -short -p 4 -exec "env $as_root" "${packages[@]}" || status=$?

printf '\nNot part of make quick:\n'
echo "${left_out[*]}" | fold -s -w 116 | sed 's/^/  /'
print_left_out "$events"
[ "$status" = 0 ] || print_failures "$events" 'go test -short' >&2
exit "$status"
