// SPDX-License-Identifier: Apache-2.0

// Failures prints the last lines of a failed make test: each failed test, its first message, and the command that
// repeats it. It reads the output of go test -json, in the root of the checkout.
//
//	failures COMMAND <FILE    COMMAND is how the tests were started, such as "go test -short"
package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// These limits keep the summary on one screen. The whole output stands above it.
const (
	maxFailures = 8
	maxLines    = 3 // of a message
	maxMessages = 2 // the first can be the log of a helper, which looks like an error
	maxColumns  = 240
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: failures COMMAND <FILE")
		os.Exit(2)
	}

	failed, err := readFailures(os.Stdin)
	summarize(os.Stdout, os.Args[1], failed)
	if err != nil {
		fmt.Fprintln(os.Stderr, "failures: read the output of go test:", err)
		os.Exit(1)
	}
}

func summarize(w io.Writer, command string, failed []*result) {
	for _, r := range failed[:min(len(failed), maxFailures)] {
		fmt.Fprintln(w, strings.TrimSpace("FAIL "+r.dir+" "+r.test))
		for _, line := range r.firstMessages() {
			fmt.Fprintf(w, "    %.*s\n", maxColumns, strings.TrimSpace(line))
		}
		fmt.Fprintf(w, "    repeat it with: %s -count=1 ./%s%s\n", command, r.dir, runFlag(r.test))
	}

	if more := len(failed) - maxFailures; more > 0 {
		fmt.Fprintf(w, "and %d more: see above\n", more)
	}
}

// runFlag returns the flag that selects just this test.
func runFlag(test string) string {
	if test == "" {
		return ""
	}
	return " -run " + shell.Quote("^"+strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^")+"$")
}

var (
	framing = regexp.MustCompile(`^\s*(=== |--- |FAIL(\t|$)|PASS$|$)`)
	crash   = regexp.MustCompile(`^(panic: |fatal error: |WARNING: DATA RACE)`)
	message = regexp.MustCompile(`^    (\w+\.go):(\d+): `)
	logCall = regexp.MustCompile(`\.Logf?\(`)

	// testscript logs a whole script as one message, and marks the line that has failed.
	scriptFailure = regexp.MustCompile(`^\s+FAIL: `)
)

// firstMessages returns the starts of the first errors or crashes. Without any, it returns the start of the output.
func (r *result) firstMessages() (shown []string) {
	lines := slices.DeleteFunc(strings.Split(r.output.String(), "\n"), framing.MatchString)
	if i := slices.IndexFunc(lines, scriptFailure.MatchString); i >= 0 {
		return lines[i : i+1]
	}

	count := 0
	for i, line := range lines {
		if count < maxMessages && (crash.MatchString(line) || r.isError(line)) {
			shown = append(shown, startOfMessage(lines[i:])...)
			count++
		}
	}

	if count == 0 {
		return startOfMessage(lines)
	}
	return shown
}

func startOfMessage(lines []string) []string {
	for i, line := range lines {
		beginsAnother := i > 0 && (message.MatchString(line) || crash.MatchString(line))
		if i == maxLines || beginsAnother {
			return lines[:i]
		}
	}
	return lines
}

// isError reports whether a line begins a message that is no log. go test prints both alike, so the source must tell.
func (r *result) isError(line string) bool {
	place := message.FindStringSubmatch(line)
	if place == nil {
		return false
	}

	source, _ := os.ReadFile(filepath.Join(r.dir, place[1])) // it can belong to another package
	lines := strings.Split(string(source), "\n")
	number, _ := strconv.Atoi(place[2]) // it has only digits
	isLog := number >= 1 && number <= len(lines) && logCall.MatchString(lines[number-1])
	return !isLog
}
