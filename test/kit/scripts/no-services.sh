#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs a command that installs Debian packages, so that it starts no service and leaves none enabled for the next boot.
# The tests start their servers themselves. Services that were enabled before stay so.
#
#	no-services.sh apt-get install haproxy
set -euo pipefail
root=${DPKG_ROOT:-} # for the test of this script

# Prints the links by which systemd and SysV init start services.
enabled() {
	{
		find "$root/etc/systemd/system" -type l ! -lname /dev/null || true # a link to /dev/null masks a unit
		find "$root"/etc/rc[2-5S].d -name 'S*' || true
	} 2>/dev/null | sort
}

# Undoes the new links, as "systemctl disable" does. That command may be missing, and needs a unit's file.
disable_new() {
	local link name names=()
	while IFS= read -r link; do
		name=${link##*/}
		case $link in
		"$root"/etc/rc*) mv "$link" "${link%/*}/K${name#S}" ;;
		*) rm "$link" && names+=("$name") ;;
		esac
	done < <(comm -13 <(echo "$before") <(enabled))
	[ ${#names[@]} = 0 ] || echo "setup: disabled for the next boot: ${names[*]}" >&2
}

before=$(enabled)
policy=$root/usr/sbin/policy-rc.d
if [ -e "$policy" ]; then
	trap disable_new EXIT
else
	trap 'rm -f "$policy"; disable_new' EXIT
	printf '#!/bin/sh\nexit 101\n' >"$policy"
	chmod 755 "$policy"
fi
"$@"
