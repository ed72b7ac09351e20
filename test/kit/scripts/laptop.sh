#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs the tests of what the client asks of its own system. They need no agent and no root, so they also run on macOS,
# and on Windows in Git's bash. The arguments go to go test.
set -euo pipefail
cd "$(dirname "$0")/../../.."

files=(
	# ports
	internal/client/{ports,lastingport,localport,localservers,loopback,up,uptransport}_test.go
	# the owner of a connection
	internal/client/sameuser/*_test.go
	# key files
	internal/client/keystore_test.go
	# ssh-config
	cmd/curfew/usercmd/{sshsystem,sshmatch_windows}_test.go
	# the time since the last input
	internal/client/lastinput/{lastinput,desktop_darwin,desktop_windows}_test.go
)

names=$(sed -n 's/^func \(Test[A-Za-z0-9]*\)(t .*/\1/p' "${files[@]}" | paste -s -d '|' -)
packages=()
for file in "${files[@]}"; do
	packages+=("./${file%/*}") # go test runs a repeated package once
done

go test -count=1 -run "^($names)\$" "$@" "${packages[@]}"
