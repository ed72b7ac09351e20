# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# What test.sh and quick.sh share.

gotestsum() {
	local program
	program=$(CGO_ENABLED=0 go tool -n -modfile=test/kit/tools/go.mod gotestsum) || return
	"$program" --format-icons text --format-hide-empty-pkg --hide-summary skipped "$@"
}

# go_test runs go test, and keeps its JSON output.
go_test() { # JSON-FILE ARGUMENT...
	gotestsum --format pkgname --jsonfile "$1" -- -vet=off "${@:2}"
}

# print_logs prints the failed tests with their whole output.
print_logs() { # JSON-FILE
	gotestsum --format none --raw-command -- cat "$1" | grep -v '^DONE ' || true # it fails because they have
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
