// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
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
	for _, p := range phases {
		if !strings.Contains(script, fmt.Sprintf("\tphase %s ", p)) {
			t.Errorf("test.sh lacks the phase %s", p)
		}
	}
}

// marksIn returns the marks of a package with this source.
func marksIn(t *testing.T, source string) (marks, error) {
	dir := t.TempDir()
	kit.WriteFile(t, filepath.Join(dir, "a_test.go"), "package suite\n"+source)
	return readMarks(dir)
}

// This name hides the call from readMarks.
var selects = kit.Selects

// The real package testing judges the flags: this test runs itself once for each phase, as if it had another body.
func TestEachSubtestRunsInOnePhase(t *testing.T) {
	const childVar = "CURFEW_TEST_PHASE"
	if p := os.Getenv(childVar); p != "" {
		fmt.Printf("[%s short=%v long=%v]\n", p, selects(false), selects(true))
		return
	}

	defer func(old []row) { compilersAndLoads = old }(compilersAndLoads)
	compilersAndLoads = []row{{loads, "test/suites/load", t.Name()}}

	const short, long = " short=true long=false]", " short=false long=true]"
	for _, c := range []struct{ dir, body, want string }{
		{"test/suites/new", "/* kit.Long(t) */", "[agents" + short},
		{"test/suites/new", "kit.Long(t)", "[long-agents" + long},
		{"test/suites/new", "if kit.Selects(true) {}", "[agents" + short + "[long-agents" + long},
		{"test/oracles/kills", "", "[long-agents" + long},
		{"test/oracles/kills", "kit.Long(t)", "[long-agents" + long},
		{"test/suites/load", "", "[loads" + long},
		{"proxy", "", "[unit" + short},
		{"proxy", "kit.Long(t)", "[long-tools" + long},
	} {
		m, err := marksIn(t, fmt.Sprintf("func TestEach() { kit.Long(t) }; func %s() { %s }", t.Name(), c.body))
		kit.Check(t, err)

		got := ""
		for _, p := range phases {
			flag, hasTests := flagFor(p, c.dir, m)
			if !hasTests {
				continue
			}

			child := exec.Command(os.Args[0], "-test.run="+t.Name(), flag)
			child.Env = append(os.Environ(), childVar+"="+string(p), kit.TargetVariable+"="+p.target(),
				"GORACE=atexit_sleep_ms=0")
			out, err := child.CombinedOutput()
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			got += regexp.MustCompile(`\[.*\]`).FindString(string(out))
		}

		if got != c.want {
			t.Errorf("%s, with %q: ran %s, want %s", c.dir, c.body, got, c.want)
		}
	}
}

// Its long subtests would run in neither target.
func TestAMarkInAHelperIsRefused(t *testing.T) {
	_, err := marksIn(t, "func play() { kit.Selects(true) }")
	if err == nil || !strings.Contains(err.Error(), "a_test.go: play: only a Test function") {
		t.Errorf("got %v", err)
	}
}

func TestOnlyTheTestProgramDecidesTheResult(t *testing.T) {
	const awaitOrphan = `orphan=$(sh -c 'sleep 60 >/dev/null & echo $!'); kill $orphan; ` +
		`while [ -e /proc/$orphan ]; do :; done; `

	for script, want := range map[string]string{
		awaitOrphan + "exit 0": "<nil>",
		awaitOrphan + "exit 3": "exit status 3",
		"kill -KILL $$":        "signal: killed",
	} {
		if _, err := measure([]string{"sh", "-c", script}); fmt.Sprint(err) != want {
			t.Errorf("%s: %v, want %s", script, err, want)
		}
	}
}

// Its short subtests would run in neither target.
func TestBothMarksInOneTestAreRefused(t *testing.T) {
	_, err := marksIn(t, "func TestBoth() { kit.Long(t); kit.Selects(false) }")
	if err == nil || !strings.Contains(err.Error(), "TestBoth is long as a whole") {
		t.Errorf("got %v", err)
	}
}
