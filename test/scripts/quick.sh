#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Checks the format, runs vet, and runs the tests that need no root, no server and no download beyond Go modules.
# It ends with a list of what it has left out.
set -euo pipefail
cd "$(dirname "$0")/../.."
. test/scripts/goenv.sh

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
	elif compgen -G "$dir*_test.go" >/dev/null; then
		left_out+=("${dir%/}")
	fi
done

# Some tests only need to own files as root. A user namespace is enough for them.
as_root=()
if [ "$(id -u)" != 0 ] && unshare -Urm true 2>/dev/null; then
	as_root=(-exec 'unshare -Urm')
fi

events=$(mktemp)
trap 'rm -f "$events"' EXIT
status=0
go tool -modfile=test/internal/tools/go.mod gotestsum --format pkgname --format-icons text --format-hide-empty-pkg \
	--hide-summary skipped --jsonfile "$events" -- -short -count=1 -vet=off -p 4 "${as_root[@]}" "${packages[@]}" ||
	status=$?

printf '\nLeft out; "make test" runs them as root:\n'
printf 'the packages %s\n' "${left_out[*]}" | fold -s -w 116 | sed 's/^/  /'
awk -f test/scripts/skipped.awk "$events" | sort
exit "$status"
