#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Prints those of the given packages that apt can install on this system, and explains the others on standard error.
#
#	installable.sh PACKAGE...
set -euo pipefail
export LC_ALL=C # apt translates its output

# One call of apt-cache can take seconds, so each asks about all packages.
policies=$(apt-cache policy "$@")
candidates=()
for package; do
	# apt takes an unknown name for a pattern, and may then describe other packages.
	version=$(awk -v want="$package:" '/^[^ ]/ { name = $0 } name == want && $1 == "Candidate:" { print $2; exit }' \
		<<<"$policies")
	if [ -z "$version" ] || [ "$version" = "(none)" ]; then
		echo "setup: leaving out $package: this system has no such package" >&2
	else
		candidates+=("$package=$version")
	fi
done
[ ${#candidates[@]} -gt 0 ] || exit 0

# A snap needs a running snapd, and cannot read the temporary files of a test.
snaps=$(apt-cache show "${candidates[@]}" |
	awk '/^Package:/ { name = $2 } /^(Pre-)?Depends:(.*,)? snapd($|[ ,])/ { print name }')
for package in "${candidates[@]%%=*}"; do
	if grep -qxF "$package" <<<"$snaps"; then
		echo "setup: leaving out $package: this system has it only as a snap" >&2
	else
		echo "$package"
	fi
done
