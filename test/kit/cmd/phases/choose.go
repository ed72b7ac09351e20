// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// choose returns the tests of a phase. results is the directory with the output of the earlier phases.
func choose(p phase, all []test, results string) ([]test, error) {
	takes := func(t test) bool { return t.runsIn(p) }

	switch p {
	case core:
		events, err := readEvents(filepath.Join(results, string(unit)+".json"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // with RACE=1, no unit test is put off
			return nil, err
		}
		waiting := putOff(events)
		takes = func(t test) bool { return t.runsIn(core) || slices.Contains(waiting, test{dir: t.dir, name: t.name}) }

	case guards:
		list, err := exec.Command("go", "run", "./test/rules/mutants", "-tests").Output()
		if err != nil {
			return nil, fmt.Errorf("list the tests of the mutants: %w", err)
		}
		takes = func(t test) bool { return t.runsIn(agents) && t.isNamedIn(string(list)) }

	case race:
		takes = test.isUnitTest

	case raceConcurrent:
		takes = func(t test) bool { return t.isUnitTest() && slices.ContainsFunc(concurrent, t.isBelow) }

	default:
		if !slices.Contains(places, p) {
			return nil, fmt.Errorf("phases: there is no phase %s", p)
		}
	}

	return slices.DeleteFunc(slices.Clone(all), func(t test) bool { return !takes(t) }), nil
}

func (t test) runsIn(p phase) bool { return slices.Contains(t.places(), p) }

// isUnitTest includes those that only a missing program keeps out of make test.
func (t test) isUnitTest() bool {
	return t.runsIn(unit) || t.mark == markExtra && phaseOf(t.dir) == unit
}

func (t test) isBelow(tree string) bool { return strings.HasPrefix(t.dir+"/", tree+"/") }

// isNamedIn reports whether a list has the test. Each line has a directory and a pattern for go test -run.
func (t test) isNamedIn(list string) bool {
	for line := range strings.Lines(list) {
		dir, pattern, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if dir == t.dir && regexp.MustCompile(pattern).MatchString(t.name) {
			return true
		}
	}
	return false
}

// othersThanUnit returns a pattern for the tests that are in the packages of the phase unit, but belong to another.
// go test caches nothing with -exec, so all these packages must do with the same flags.
func othersThanUnit(all []test) (string, error) {
	var others []string
	for _, t := range all {
		if phaseOf(t.dir) == unit && !t.runsIn(unit) {
			others = append(others, t.name)
		}
	}

	for _, t := range all {
		if t.runsIn(unit) && slices.Contains(others, t.name) {
			return "", fmt.Errorf("%s: %s would be skipped with its namesake in a later phase: rename one", t.dir, t.name)
		}
	}
	return anyOf(others), nil
}
