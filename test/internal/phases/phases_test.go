// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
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
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text += string(content)
	}
	return text
}

// After a rename, a test would move to another phase unnoticed.
func TestPlanNamesOnlyTestsThatExist(t *testing.T) {
	for _, r := range plan {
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
	script := read(t, "test/scripts/test.sh")
	for _, p := range phases {
		if !strings.Contains(script, fmt.Sprintf("\tphase %s ", p)) {
			t.Errorf("test.sh lacks the phase %s", p)
		}
	}
}

// The real package testing judges the flags: this test runs itself once for each phase.
func TestEachSubtestRunsInOnePhase(t *testing.T) {
	const childVar = "CURFEW_TEST_PHASE"
	if p := os.Getenv(childVar); p != "" {
		t.Run("server", func(t *testing.T) {
			for _, name := range []string{"Kill", "KillLater", "Idle", "Load"} {
				t.Run(name, func(*testing.T) { fmt.Println(name, "in", p) })
			}
		})
		return
	}

	defer func(old []row) { plan = old }(plan)
	plan = []row{
		{tools, "test/suite", t.Name() + "/.*/(Kill|Idle)"},
		{loads, "test/suite", t.Name() + "/.*/Load"},
	}

	var got []string
	for _, p := range phases {
		flags, hasTests := flagsFor(p, "test/suite")
		if !hasTests {
			continue
		}

		child := exec.Command(os.Args[0], append([]string{"-test.run=" + t.Name()}, flags...)...)
		child.Env = append(os.Environ(), childVar+"="+string(p))
		out, err := child.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		got = append(got, regexp.MustCompile(`.* in .*`).FindAllString(string(out), -1)...)
	}

	want := []string{"Kill in tools", "Idle in tools", "KillLater in agents", "Load in loads"}
	if !slices.Equal(got, want) {
		t.Errorf("ran %q, want %q", got, want)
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
