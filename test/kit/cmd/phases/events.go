// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/test/kit"
)

// event is a line of go test -json. See "go doc cmd/test2json".
type event struct{ Action, Package, Test, Output string }

// test returns the function that an event is about, without its mark. For a whole package, the name is empty.
func (e event) test() test {
	function, _, _ := strings.Cut(e.Test, "/")
	return test{dir: strings.TrimPrefix(e.Package, "github.com/curfew-proxy/curfew/"), name: function}
}

func readEvents(path string) (all []event, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	for lines := json.NewDecoder(file); lines.More(); {
		var e event
		if err := lines.Decode(&e); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, e)
	}
	return all, nil
}

// putOff returns the tests in which kit.Uncached has skipped anything. go test also prints the output of a cached result.
func putOff(events []event) (tests []test) {
	for _, e := range events {
		if strings.Contains(e.Output, kit.UncachedReason) {
			tests = append(tests, e.test())
		}
	}
	return tests
}

// afterTheProgram matches the lines that are added below the output of a failed test program.
var afterTheProgram = regexp.MustCompile(`^(exit status 1\n|FAIL\t)`)

// repeatable returns the failed tests of a run, if a second pass of just those could make up for the run.
func repeatable(events []event) (failed []test, err error) {
	var failedPackages []string
	lastWords := map[string]string{} // of each test program, outside its tests
	for _, e := range events {
		t := e.test()
		if e.Test == "" && e.Output != "" && !afterTheProgram.MatchString(e.Output) {
			lastWords[t.dir] = e.Output
		}
		if e.Action != "fail" {
			continue
		}

		failedPackages = append(failedPackages, t.dir)
		if t.name != "" && !slices.Contains(failed, t) {
			failed = append(failed, t)
		}
	}

	for _, dir := range failedPackages {
		hasFailedTest := slices.ContainsFunc(failed, func(t test) bool { return t.dir == dir })

		switch {
		case !hasFailedTest || lastWords[dir] != "FAIL\n":
			// Without that line, a crash or a timeout has kept other tests from running. Anything after it is a failure
			// of its own, such as a refusal by kit.Isolate.
			return nil, fmt.Errorf("no second try: %s has failed as a whole", dir)
		case phaseOf(dir) == unit:
			return nil, fmt.Errorf("no second try: %s has unit tests", dir)
		}
	}

	if len(failed) == 0 {
		return nil, errors.New("no second try: go test has failed before any test")
	}
	return failed, nil
}
