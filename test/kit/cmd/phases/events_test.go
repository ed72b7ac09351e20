// SPDX-License-Identifier: Apache-2.0

// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

const behaviorVariable = "CURFEW_TEST_BEHAVIOR"

// This name hides the call from readTests.
var selects = kit.Selects

func TestMain(m *testing.M) {
	m.Run()
	if os.Getenv(behaviorVariable) == "refuse" {
		fmt.Println("as kit.Isolate does, this finds a fault after the tests")
	}
}

// TestSample does nothing, except in the programs that the other tests start.
func TestSample(t *testing.T) {
	t.Run("part", func(t *testing.T) {
		switch os.Getenv(behaviorVariable) {
		case "fail", "refuse":
			t.Error("wrong")
		case "crash":
			panic("wrong")
		case "need":
			kit.Need(t, func() error { return nil })
		case "select":
			fmt.Printf("short=%v long=%v\n", selects(false), selects(true))
		}
	})
}

// eventsOf returns what the real go test says about TestSample, as if it were in another package.
func eventsOf(t *testing.T, dir string, env ...string) []event {
	cmd := exec.Command("go", "tool", "test2json", "-p", "github.com/curfew-proxy/curfew/"+dir,
		os.Args[0], "-test.v=test2json", "-test.run=^TestSample$")
	cmd.Env = append(os.Environ(), env...)
	out, _ := cmd.Output() // some samples fail

	path := filepath.Join(t.TempDir(), "unit.json")
	kit.WriteFile(t, path, string(out))
	return kit.Must(readEvents(path))(t)
}

func TestWhatGetsASecondTry(t *testing.T) {
	for _, c := range []struct{ dir, behavior, want string }{
		{"test/suites/e2e", "fail", "[{test/suites/e2e TestSample }] <nil>"},
		{"test/suites/e2e", "crash", "has failed as a whole"},
		{"test/suites/e2e", "refuse", "has failed as a whole"},
		{"proxy", "fail", "has unit tests"},
		{"test/suites/e2e", "pass", "has failed before any test"},
	} {
		got := fmt.Sprintln(repeatable(eventsOf(t, c.dir, behaviorVariable+"="+c.behavior)))
		if !strings.Contains(got, c.want) {
			t.Errorf("%s in %s: %s, want %s", c.behavior, c.dir, got, c.want)
		}
	}
}

func TestATestThatNeedsTheKernelIsPutOffInsteadOfCached(t *testing.T) {
	for cached, want := range map[string]string{"1": "[{proxy TestSample }]", "": "[]"} {
		events := eventsOf(t, "proxy", behaviorVariable+"=need", "CURFEW_TEST_CACHED="+cached)
		if got := fmt.Sprint(putOff(events)); got != want {
			t.Errorf("CURFEW_TEST_CACHED=%s: put off %s, want %s", cached, got, want)
		}
	}

	// The list of what was left out must not name such a test.
	pattern := strings.SplitAfter(kit.UncachedReason, ", ")[1]
	if !strings.Contains(read(t, "test/kit/scripts/skipped.awk"), pattern) {
		t.Errorf("skipped.awk lacks %q", pattern)
	}
}

func TestEachSubtestRunsInOnePhase(t *testing.T) {
	t.Setenv(behaviorVariable, "select")
	t.Setenv(kit.LongVariable, "") // runTests changes it
	run := filepath.Join(t.TempDir(), "run")

	for p, want := range map[phase]string{
		agents: "short=true long=false", guards: "short=true long=false", longAgents: "short=false long=true",
	} {
		kit.Check(t, writeSelection(p, run, []test{{dir: ".", name: "TestSample"}}))
		kit.Check(t, runTests(run+".selection", []string{"sh", "-c", `"$@" >"$0"`, run + ".txt", os.Args[0]}))

		if got := kit.ReadFile(t, run+".txt"); got != want+"\nPASS\n" {
			t.Errorf("%s: %q, want %s", p, got, want)
		}
	}
}
