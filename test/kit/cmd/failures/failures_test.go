// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

const faultVariable = "CURFEW_TEST_FAULT"

func TestMain(m *testing.M) {
	if os.Getenv(faultVariable) == "set-up" {
		println("cannot load BPF programs")
		os.Exit(1)
	}
	m.Run()
}

// playFault is the failing test, in a child process.
func playFault(t *testing.T, fault string) {
	t.Run("good", func(t *testing.T) { t.Log("all is well") })
	t.Run("alice's (a+b)", func(t *testing.T) {
		t.Log("seed 1")

		switch fault {
		case "error":
			t.Error("the first:\ndetail")
			t.Error("the second")
			t.Error("the third")
		case "script":
			t.Log("> exec curfew\nFAIL: kill.txt:3: no match")
			t.Fail()
		case "panic":
			panic("boom")
		case "crash":
			go panic("boom")
			select {}
		}
	})
}

// The real package testing and the real test2json make the input, and a shell runs the printed command's pattern.
func TestSummary(t *testing.T) {
	if fault := os.Getenv(faultVariable); fault != "" {
		playFault(t, fault)
		return
	}
	t.Chdir(kit.Source(t, "."))

	const (
		dir     = "test/kit/cmd/failures"
		subtest = ` TestSummary/alice's_\(a\+b\)\n`
	)
	for fault, want := range map[string]string{
		"error":  subtest + `    failures_test.go:\d+: the first:\n    detail\n.*the second\n`,
		"script": subtest + `    FAIL: kill.txt:3: no match\n`,
		"panic":  subtest + `    panic: boom.*\n.*\n.*\n`,
		"crash":  subtest + `    panic: boom\n.*\n.*\n`,
		"set-up": `\n    cannot load BPF programs\n`,
	} {
		t.Setenv(faultVariable, fault)
		events, _ := exec.Command("go", "tool", "test2json", "-p", module+dir,
			os.Args[0], "-test.v=test2json", "-test.run=TestSummary$").Output() // it must fail

		got := summaryOf(t, events)
		whole := regexp.MustCompile(`^FAIL ` + dir + want + `    repeat it with: go test -count=1 ./` + dir + `(.*)\n$`)
		match := whole.FindStringSubmatch(got)
		if match == nil {
			t.Errorf("%s: the summary is\n%s", fault, got)
			continue
		}

		flag := strings.Replace(match[1], "-run", "-test.run", 1)
		out, err := exec.Command("sh", "-c", `"$0" -test.v`+flag, os.Args[0]).CombinedOutput()
		if err == nil || bytes.Contains(out, []byte("all is well")) {
			t.Errorf("%s: %s does not repeat just the failure: %v\n%s", fault, flag, err, out)
		}
	}
}

func TestSummaryOfAFailedBuild(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"go.mod":    "module " + module + "broken",
		"a_test.go": "package broken\nvar _ = typo",
	} {
		kit.WriteFile(t, name, text)
	}

	events, _ := exec.Command("go", "test", "-json").Output() // it must fail
	got := summaryOf(t, events)
	if !strings.HasPrefix(got, "FAIL broken\n") || !strings.Contains(got, "undefined: typo") {
		t.Errorf("the summary is\n%s", got)
	}
}

func TestSummaryHasAHangBesideAFailure(t *testing.T) {
	got := summaryOf(t, []byte(`
		{"Package": "p", "Action": "start"}
		{"Package": "p", "Test": "TestHangs", "Action": "run"}
		{"Package": "p", "Test": "TestWaitsForItsTurn", "Action": "pause"}
		{"Package": "p", "Test": "TestFails", "Action": "output", "Output": "panic: test timed out after 20m\n"}
		{"Package": "p", "Test": "TestFails", "Action": "fail"}
		{"Package": "p", "Action": "fail"}`))

	if !strings.HasPrefix(got, "FAIL p TestHangs\n    panic: test timed out") || strings.Count(got, "FAIL") != 2 {
		t.Errorf("the summary is\n%s", got)
	}
}

func summaryOf(t *testing.T, events []byte) string {
	t.Helper()

	failed := kit.Must(readFailures(bytes.NewReader(events)))(t)

	var summary strings.Builder
	summarize(&summary, "go test", failed)
	return summary.String()
}
