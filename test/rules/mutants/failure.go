// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"regexp"
)

var (
	failedTest  = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)`)
	testMessage = regexp.MustCompile(`(?m)^ *(\w+_test\.go:\d+: .*|panic: .*)`)
	// failedBuild is how a test fails if harness.Binary cannot build the agent.
	failedBuild = regexp.MustCompile(`: go (list|build): `)
)

// describeFailure says which test has noticed a mutant, and how. It gets the output of a failed go test.
func describeFailure(output string) (string, error) {
	test := lastMatch(failedTest, output)
	if test == "" || failedBuild.MatchString(output) {
		return "", fmt.Errorf("its test did not run:\n%s", output)
	}
	return fmt.Sprintf("noticed by %s\n\t%.160s", test, lastMatch(testMessage, output)), nil
}

// lastMatch returns the first group of the last match, or "".
func lastMatch(pattern *regexp.Regexp, text string) string {
	matches := pattern.FindAllStringSubmatch(text, -1)
	if len(matches) == 0 {
		return ""
	}
	return matches[len(matches)-1][1]
}
