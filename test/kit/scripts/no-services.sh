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

# Prints a policy that only denies the processes of this script. SIGKILL or a power cut can leave the file behind, and
# it must not keep the machine's own services from starting then.
print_policy() {
	cat <<-'POLICY'
		#!/bin/sh
		# Curfew's "make setup" wrote this file. It affects nothing else, and you can delete it.
		[ -z "$CURFEW_NO_SERVICES" ] || exit 101
	POLICY
}

# A file that is cut short would pass for the administrator's, so it only gets its name once it's complete.
install_policy() {
	print_policy >"$policy.curfew"
	chmod 755 "$policy.curfew"
	sync "$policy.curfew"
	mv "$policy.curfew" "$policy"
}

before=$(enabled)
policy=$root/usr/sbin/policy-rc.d

# With these traps, bash waits for the command. Otherwise it would remove the policy while dpkg is still running.
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 143' TERM

if [ -e "$policy" ] && ! grep -q CURFEW_NO_SERVICES "$policy"; then
	trap disable_new EXIT
else
	trap 'rm -f "$policy" "$policy.curfew"; disable_new' EXIT
	install_policy
fi
CURFEW_NO_SERVICES=1 "$@"
