// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"encoding/json"
	"io"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/curfew-proxy/curfew/"

var timeout = regexp.MustCompile(`panic: test timed out .*\n`)

// event is a line of go test -json. See "go doc cmd/test2json".
type event struct {
	Action, Package, Test, Output string
	ImportPath, FailedBuild       string // of a compiler's output, and of the package that it has stopped
}

// name is that of a test, or of a whole package if test is empty.
type name struct{ dir, test string }

func (n name) contains(other name) bool {
	return n != other && n.dir == other.dir && (n.test == "" || strings.HasPrefix(other.test, n.test+"/"))
}

// result is what go test has said about a name.
type result struct {
	name
	state  string // the last action that has changed it
	output strings.Builder
}

// readFailures returns what has failed, in the order of the starts. After an error, it returns what it has read so far.
func readFailures(r io.Reader) ([]*result, error) {
	var all []*result
	byName := map[name]*result{}
	find := func(path, test string) *result {
		n := name{strings.TrimPrefix(path, module), test}
		if byName[n] == nil {
			byName[n] = &result{name: n}
			all = append(all, byName[n])
		}
		return byName[n]
	}

	for events := json.NewDecoder(r); events.More(); {
		var e event
		if err := events.Decode(&e); err != nil {
			return innermostFailures(all), err
		}

		subject := find(cmp.Or(e.Package, e.ImportPath), e.Test)
		subject.output.WriteString(e.Output)
		if e.FailedBuild != "" {
			subject.output.WriteString(find(e.FailedBuild, "").output.String())
		}
		if slices.Contains([]string{"run", "pause", "cont", "pass", "skip", "fail"}, e.Action) {
			subject.state = e.Action
		}
	}
	return innermostFailures(all), nil
}

// innermostFailures leaves out the packages and tests that contain a failed test. A crash or the timeout of go test
// gives no test a result. Then those count that were running.
func innermostFailures(all []*result) (innermost []*result) {
	hasFailedTest := map[string]bool{}
	timeouts := map[string]string{} // go test prints this line for whichever test has printed last
	for _, r := range all {
		if r.state == "fail" && r.test != "" {
			hasFailedTest[r.dir] = true
		}
		timeouts[r.dir] += timeout.FindString(r.output.String())
	}

	var failed []*result
	for _, r := range all {
		wasRunning := r.state == "run" || r.state == "cont"
		isSuspect := wasRunning && (timeouts[r.dir] != "" || !hasFailedTest[r.dir])
		if isSuspect && !timeout.MatchString(r.output.String()) {
			r.output.WriteString(timeouts[r.dir] + "it was running when the test program ended\n")
		}
		if r.state == "fail" || isSuspect {
			failed = append(failed, r)
		}
	}

	for _, r := range slices.Backward(failed) {
		i := slices.IndexFunc(innermost, func(inner *result) bool { return r.contains(inner.name) })
		if i < 0 {
			innermost = slices.Insert(innermost, 0, r)
		} else {
			innermost[i].output.WriteString(r.output.String()) // go test prints a subtest's panic for its parent
		}
	}
	return innermost
}
