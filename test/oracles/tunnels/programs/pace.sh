# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Irregular but repeatable input for the recorded programs.

# every SECONDS COMMAND... runs a command again and again, with pauses of that average length.
every() {
	RANDOM=$1
	while "${@:2}"; do
		sleep "$((RANDOM % ($1 * 200)))e-2"
	done
}

# keys TEXT types a line, one key at a time.
keys() {
	for ((i = 0; i < ${#1}; i++)); do
		printf %s "${1:i:1}"
		sleep "$((12 + RANDOM % 40))e-2"
	done
	echo
}
