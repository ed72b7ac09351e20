# SPDX-License-Identifier: Apache-2.0
#
# Reads the output of "go test -json", and prints the skipped tests: each reason, and below it the packages.

function field(name,    text) {
	if (!match($0, "\"" name "\":\"([^\"\\\\]|\\\\.)*\"")) return ""
	text = substr($0, RSTART + length(name) + 4, RLENGTH - length(name) - 5)
	sub(/\\n$/, "", text)
	return text
}

# note adds a package to a reason, and keeps the order of both.
function note(why, package) {
	if (!(why in packages)) reasons[++reason_count] = why
	if (!index(packages[why] " ", " " package " ")) packages[why] = packages[why] " " package
}

# The function field is slow, and most of the events are of no interest.
!/"Action":"skip"|"Output":"(skipped: | +[^ ]+\.go:[0-9]+: )/ { next }
{
	package = field("Package")
	sub(/^.*\/curfew\//, "", package)
	test = field("Test")
	output = field("Output")
}
output ~ /^skipped: / { note(substr(output, 10), package) }
sub(/^ +[^ ]+\.go:[0-9]+: /, "", output) { reason[package, test] = output }
test != "" && field("Action") == "skip" {
	if (reason[package, test] ~ /so it runs with the core$/) next # see kit.Uncached

	note(reason[package, test], package)
	group = reason[package, test] SUBSEP package
	if (++count[group] <= 3) names[group] = names[group] (count[group] > 1 ? ", " : "") test
}
END {
	for (i = 1; i <= reason_count; i++) {
		print "  " reasons[i]
		package_count = split(packages[reasons[i]], list, " ")

		for (j = 1; j <= package_count; j++) {
			group = reasons[i] SUBSEP list[j]
			more = count[group] > 3 ? " and " (count[group] - 3) " more" : ""
			print "      " list[j] ": " (count[group] ? names[group] more : "all tests")
		}
	}
}
