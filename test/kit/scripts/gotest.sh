# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# What test.sh and quick.sh share.

# Some unit tests mount a file system or make a network. For an ordinary user, a user namespace is enough.
# shellcheck disable=SC2034 # the caller reads it
if [ "$(id -u)" != 0 ] && unshare -Urm true 2>/dev/null; then
	as_root='unshare -Urm'
else
	as_root=
fi

# go_test runs go test, and keeps its JSON output. It caches no result: go test knows nothing of the kernel, or of the
# servers that are installed.
go_test() { # JSON-FILE ARGUMENT...
	local gotestsum
	gotestsum=$(CGO_ENABLED=0 go tool -n -modfile=test/kit/tools/go.mod gotestsum) || return
	"$gotestsum" --format pkgname --format-icons text --format-hide-empty-pkg --hide-summary skipped \
		--jsonfile "$1" -- -count=1 -vet=off "${@:2}"
}

# print_left_out prints the skipped tests by their reasons, and how to get what they lack.
print_left_out() { # JSON-FILE...
	local skipped
	skipped=$(awk -f test/kit/scripts/skipped.awk "$@")
	[ -n "$skipped" ] || return 0

	printf '\nLeft out:\n%s\n' "$skipped"
	if [[ $skipped == *"  cannot "* || $skipped == *"make setup"* ]]; then
		echo 'To run all of them, run "make test test-long" as root on Debian, on a host or in a virtual machine.'
	fi
}

# print_failures begins a new line, and prints the failed tests. COMMAND begins the command that repeats each.
print_failures() { # JSON-FILE COMMAND
	echo
	CGO_ENABLED=0 go run ./test/kit/cmd/failures "$2" <"$1" || true # it says why
}
