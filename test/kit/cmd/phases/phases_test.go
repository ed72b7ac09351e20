// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// read returns the text of all files of the checkout that match a pattern.
func read(t *testing.T, pattern string) (text string) {
	files, _ := filepath.Glob(kit.Source(t, pattern))
	if len(files) == 0 {
		t.Fatalf("there is no %s", pattern)
	}

	for _, file := range files {
		content := kit.Must(os.ReadFile(file))(t)
		text += string(content)
	}
	return text
}

// After a rename, a test would move to another phase unnoticed.
func TestPlanNamesOnlyTestsThatExist(t *testing.T) {
	for _, dirs := range plan {
		for _, dir := range dirs {
			read(t, dir+"/*_test.go")
		}
	}

	for _, tree := range concurrent {
		kit.Must(os.Stat(kit.Source(t, tree)))(t)
	}

	for _, r := range compilersAndLoads {
		source := read(t, r.dir+"/*_test.go")
		for _, name := range regexp.MustCompile(`\w+(\.\*|\()?`).FindAllString(r.tests, -1) {
			declaration := regexp.MustCompile(`func \w*` + strings.Replace(name, "(", ".*", 1) + `\(`)
			if !declaration.MatchString(source) {
				t.Errorf("%s has no test %s: correct the plan", r.dir, name)
			}
		}
	}
}

func TestScriptStartsEachPhase(t *testing.T) {
	script := read(t, "test/kit/scripts/test.sh")
	for _, p := range append(places, guards, race, raceConcurrent) {
		start := regexp.MustCompile(`(phase|with_agents|with_race_detector|select) ` + string(p) + ` "`)
		if !start.MatchString(script) {
			t.Errorf("test.sh lacks the phase %s", p)
		}
	}
}

// parse returns the tests of a package with this source.
func parse(t *testing.T, dir, source string) ([]test, error) {
	file := kit.Must(parser.ParseFile(token.NewFileSet(), "a_test.go", "package suite\n"+source, 0))(t)
	return testsIn(dir, file)
}

func TestMarksDecideThePhases(t *testing.T) {
	for _, c := range []struct{ dir, source, want string }{
		{"test/suites/new", "func TestA() { /* kit.Core(t) */ }", "[agents]"},
		{"test/suites/new", "func TestA() { kit.Core(t) }", "[core]"},
		{"test/suites/new", "func TestA() { kit.Long(t) }", "[long-agents]"},
		{"test/suites/new", "func TestA() { if kit.Selects(true) || kit.Selects(false) {} }", "[agents long-agents]"},
		{"test/suites/upgrade", "func TestTenUpgradesUnderLoad() {}", "[loads]"},
		{"test/oracles/kills", "func TestA() {}", "[long-agents]"},
		{"bpf", "func Example() {}", "[core]"},
		{"proxy", "func FuzzA() {}; func TestMain() {}; func (rig) TestB() {}", "[unit race race-concurrent]"},
		{"proxy/web", "func TestA() { kit.Extra(t) }", "[agents race race-concurrent]"},
		{"proxy", "func TestA() { kit.Long(t) }", "[long-tools]"},
		{"proxy", "func TestIdleMemory() {}", "[agents]"},
		{"proxyish", "func TestA() {}", "[unit race]"},
	} {
		all := kit.Must(parse(t, c.dir, c.source))(t)

		var got []phase
		for _, p := range append(places, race, raceConcurrent) {
			for range kit.Must(choose(p, all, t.TempDir()))(t) {
				got = append(got, p)
			}
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s, with %q: runs in %s, want %s", c.dir, c.source, got, c.want)
		}
	}
}

func TestMarksThatWouldMisleadAreRefused(t *testing.T) {
	for _, c := range []struct{ dir, source, want string }{
		{"test/suites/new", "func play() { kit.Selects(true) }", "play: only a Test function"},
		{"test/suites/new", "func TestA() { kit.Long(t); kit.Selects(false) }", "both kit.Long and kit.Selects"},
		{"test/suites/new", "func TestA() { kit.Extra(t) }", "outside make test anyway"},
		{"test/oracles/kills", "func TestA() { kit.Core(t) }", "this package is in the phase long-agents"},
		{"proxy", "func TestA() { kit.Selects(true) }", "this package is in the phase unit"},
	} {
		if _, err := parse(t, c.dir, c.source); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s, with %q: got %v, want %s", c.dir, c.source, err, c.want)
		}
	}
}

// A part of the product must not lose its last test in make test, for example when a test is rewritten.
func TestTheCoreHasEachRealPart(t *testing.T) {
	t.Chdir(kit.Source(t, "."))

	for _, suite := range []string{"e2e", "lastbyte", "cluster", "databases", "signin", "web", "upgrade"} {
		all := kit.Must(readTests([]string{"test/suites/" + suite}))(t)
		if len(kit.Must(choose(core, all, t.TempDir()))(t)) == 0 {
			t.Errorf("no test of the suite %s calls kit.Core", suite)
		}
	}
}

func TestOnlyTheNamedTestsAreGuards(t *testing.T) {
	const list = "test/suites/a Idle$\ntest/suites/b .\n"

	for named, want := range map[test]bool{
		{dir: "test/suites/a", name: "TestIdle"}:         true,
		{dir: "test/suites/a", name: "TestIdleDeadline"}: false,
		{dir: "test/suites/b", name: "TestAny"}:          true,
		{dir: "test/suites/c", name: "TestIdle"}:         false,
	} {
		if named.isNamedIn(list) != want {
			t.Errorf("%v: want %v", named, want)
		}
	}
}

func TestANamesakeOfALaterTestIsRefused(t *testing.T) {
	all := []test{{"proxy", "TestA", markLong}, {"proxy", "TestB", markExtra}, {"gossip", "TestC", ""},
		{"test/suites/e2e", "TestC", markLong}}
	if got := kit.Must(othersThanUnit(all))(t); got != "^(TestA|TestB)$" {
		t.Errorf("go test would skip %s", got)
	}

	_, err := othersThanUnit(append(all, test{"gossip", "TestB", ""}))
	if err == nil || !strings.Contains(err.Error(), "gossip: TestB would be skipped") {
		t.Errorf("got %v", err)
	}
}
