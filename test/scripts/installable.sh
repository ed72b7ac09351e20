#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Prints those of the given packages that apt can install on this system, and explains the others on standard error.
#
#	installable.sh PACKAGE...
set -euo pipefail
export LC_ALL=C # apt translates its output

for package; do
	# apt takes an unknown name for a pattern, and may then describe other packages.
	candidate=$(apt-cache policy "$package" |
		awk -v want="$package:" '/^[^ ]/ { name = $0 } name == want && $1 == "Candidate:" { print $2 }')
	if [ -z "$candidate" ] || [ "$candidate" = "(none)" ]; then
		echo "setup: leaving out $package: this system has no such package" >&2
		continue
	fi
	# A snap needs a running snapd, and cannot read the temporary files of a test.
	description=$(apt-cache show "$package=$candidate")
	if grep -Eq '^(Pre-)?Depends:(.*,)? snapd($|[ ,])' <<<"$description"; then
		echo "setup: leaving out $package: this system has it only as a snap" >&2
		continue
	fi
	echo "$package"
done
