# SPDX-License-Identifier: Apache-2.0
#
# Reads the output of "go test -json", and prints the skipped tests: one line for each package and reason.

function field(name,    text) {
	if (!match($0, "\"" name "\":\"([^\"\\\\]|\\\\.)*\"")) return ""
	text = substr($0, RSTART + length(name) + 4, RLENGTH - length(name) - 5)
	sub(/\\n$/, "", text)
	return text
}

# The function field is slow, and most of the events are of no interest.
!/"Action":"skip"|"Output":"(skipped: | +[^ ]+\.go:[0-9]+: )/ { next }
{
	package = field("Package")
	sub(/^.*\/curfew\//, "", package)
	test = field("Test")
	output = field("Output")
}
output ~ /^skipped: / { print "  " package ": " substr(output, 10) }
sub(/^ +[^ ]+\.go:[0-9]+: /, "", output) { reason[package, test] = output }
test != "" && field("Action") == "skip" {
	group = package ": " reason[package, test]
	if (++count[group] <= 3) names[group] = names[group] (count[group] > 1 ? ", " : "") test
}
END {
	for (group in count) print "  " group " (" names[group] (count[group] > 3 ? " and " count[group] - 3 " more" : "") ")"
}
