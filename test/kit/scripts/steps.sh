# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Announces the steps of a tier, and prints their times at its end. Read it with: . test/kit/scripts/steps.sh

step_times=()
step_title=

# cpu_seconds prints the CPU time of this shell's finished children, which includes that of their own children.
cpu_seconds() { awk -v tick="$(getconf CLK_TCK)" '{ printf "%.0f\n", ($16 + $17) / tick }' "/proc/$$/stat"; }

time_row() { printf '%6s %6s  %s\n' "$@"; }

finish_step() {
	[ -n "$step_title" ] || return 0
	step_times+=("$(time_row $((SECONDS - step_began)) $(($(cpu_seconds) - step_cpu)) "$step_title")")
	step_title=
}

step() { # TITLE
	finish_step
	step_title=$1
	step_began=$SECONDS
	step_cpu=$(cpu_seconds)
	printf '== %s (after %d s)\n' "$1" "$SECONDS"
}

# print_times only shows the budget: a busy machine or an empty cache must not fail a run.
print_times() { # TIER BUDGET
	finish_step
	printf '\nSeconds:\n'
	time_row wall CPU ''
	printf '%s\n' "${step_times[@]}"
	time_row "$SECONDS" "$(cpu_seconds)" "$1 (budget: $2)"
}
