#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# Runs before the files are removed or replaced. The first argument is "remove" from dpkg and "0" from rpm if no version will be left.
set -e
case "$1" in
remove | 0) ;;
*) exit 0 ;;
esac
if [ -d /run/systemd/system ]; then
	systemctl stop curfew curfew-connector curfew-connector-processes
fi
