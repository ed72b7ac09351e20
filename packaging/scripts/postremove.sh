#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# Runs after the files were removed. dpkg says "purge" if everything is to go. rpm has nothing like it, and keeps configuration and state.
set -e
case "$1" in
remove | purge | 0) rm -rf /sys/fs/bpf/curfew-processes ;; # the programs that mark processes outlive their service
esac
if [ "$1" = purge ]; then
	rm -rf /etc/curfew /var/lib/curfew /var/cache/curfew /run/curfew /etc/systemd/system/curfew.service.d
	rm -rf /var/lib/curfew-connector /var/lib/private/curfew-connector /etc/systemd/system/curfew-connector.service.d
	rm -rf /etc/systemd/system/curfew-connector-processes.service.d
	rm -f /etc/systemd/system/*.wants/curfew.service /etc/systemd/system/*.wants/curfew-connector.service
	rm -rf /sys/fs/bpf/curfew # an agent that was killed leaves its pins
	for user in curfew curfew-connector; do
		if id "$user" >/dev/null 2>&1; then
			userdel "$user"
		fi
	done
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
