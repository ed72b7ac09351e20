// SPDX-License-Identifier: Apache-2.0

// Package models verifies a model of the cluster protocol with Spin. The promises hold whatever the network does and whichever node crashes.
// They do not hold in mutants that break a rule, which shows that the model can find faults.
package models

import (
	"bytes"
	"cmp"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// These texts in the output of pan name the broken promise. The numbers are those in sessions.pml.
const (
	cameBack    = "promised[k]!=0"   // 1, and 5
	outlived    = "now<promised[k]"  // 2
	acceptsSoon = "owes["            // 3
	afterExit   = "exited_zero"      // 6
	afterLock   = "lock_confirmed"   // 7
	notReached  = "acceptance cycle" // 4
)

var (
	threeNodes  = []string{"NODES=3", "SESSIONS=1"}
	twoNodes    = []string{"NODES=2", "SESSIONS=1"}
	twoSessions = []string{"NODES=2", "SESSIONS=2"}
	connected   = []string{"NODES=3", "SESSIONS=1", "LIVENESS"}
)

// run is one verification.
type run struct {
	name  string
	model string // the file; empty: sessions.pml
	size  []string
	more  []string
	claim string // an ltl property to verify instead of the assertions
	broke string // the promise that must be broken; empty: all must hold
}

// large adds verifications that take minutes. Run them after changes of the model.
var large = flag.Bool("large", false, "also verify three nodes")

var largeHolds = []run{
	{name: "three nodes and a cutoff", size: threeNodes, more: []string{"CUTOFF"}},
	{name: "three nodes and an earlier deadline", size: threeNodes, more: []string{"SHORTEN"}},
}

var holds = []run{
	{name: "a cutoff and an earlier deadline", size: twoNodes, more: []string{"CUTOFF", "SHORTEN"}},
	{name: "a session that supersedes another", size: twoSessions},
	{name: "a kill reaches the superseded session", size: twoSessions, more: []string{"KILL_REACHES_SUPERSEDED", "TOMBSTONE_NAMES_SUPERSEDED"}},
	{name: "stops, starts alone, restores and a lock", size: twoNodes, more: []string{"STOPS", "CUTOFF"}},
	{name: "a revocation reaches connected nodes", size: connected, claim: "reaches"},
	{name: "a restarted node accepts sessions again", size: connected, claim: "returns"},
}

var mutants = []run{
	{name: "forget before the deadline", size: twoNodes, more: []string{"GC_BEFORE_DEADLINE"}, broke: cameBack},
	{name: "forget at the deadline of a fast clock", size: twoNodes, more: []string{"GC_AT_DEADLINE"}, broke: cameBack},
	{name: "forget by the earlier of two deadlines without retention", size: twoNodes, more: []string{"SHORTEN", "GC_WITHOUT_RETENTION"}, broke: cameBack},
	{name: "refuse a tombstone at the earlier of two deadlines", size: twoNodes, more: []string{"SHORTEN", "TOMBSTONE_REFUSED_AT_DEADLINE"}, broke: cameBack},
	{name: "accept a session after its deadline", size: twoNodes, more: []string{"CREATE_AFTER_DEADLINE"}, broke: outlived},
	{name: "the later deadline wins", size: twoNodes, more: []string{"SHORTEN", "DEADLINE_MAX"}, broke: outlived},
	{name: "the last writer wins", size: twoNodes, more: []string{"LAST_WRITER_WINS"}, broke: cameBack},
	{name: "save nothing", size: twoNodes, more: []string{"NOT_DURABLE"}, broke: cameBack},
	{name: "acknowledge before saving", size: twoNodes, more: []string{"ACKNOWLEDGE_BEFORE_DURABLE"}, broke: cameBack},
	{name: "acknowledge a duplicate before the first message is saved", size: twoNodes, more: []string{"DUPLICATE_ACKNOWLEDGED_AT_ONCE"}, broke: cameBack},
	{name: "accept sessions at once after a restart", size: twoNodes, more: []string{"RESTART_WITHOUT_ANTI_ENTROPY"}, broke: acceptsSoon},
	{name: "a tombstone does not name the superseded session", size: twoSessions, more: []string{"KILL_REACHES_SUPERSEDED"}, broke: cameBack},
	{name: "a kill does not wait for stopped nodes", size: twoNodes, more: []string{"STOPS", "KILL_SKIPS_STOPPED"},
		broke: afterExit},
	{name: "a restored backup is not noticed", size: twoNodes, more: []string{"STOPS", "RESTORE_UNNOTICED"}, broke: afterExit},
	{name: "a restored node starts alone", size: twoNodes, more: []string{"STOPS", "CUTOFF", "RESTORED_STARTS_ALONE"},
		broke: afterLock},
	{name: "messages only", size: connected, more: []string{"NO_ANTI_ENTROPY"}, claim: "reaches", broke: notReached},
	{name: "recover only from nodes that accept sessions", size: connected, more: []string{"ONLY_SYNCED_ANSWER"}, claim: "returns", broke: notReached},
}

func TestPromisesHold(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	runs := holds
	if *large {
		runs = append(largeHolds, runs...)
	}
	for _, r := range runs {
		t.Run(r.name, r.verify)
	}
}

func TestMutantsAreCaught(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	for _, r := range mutants {
		t.Run(r.name, r.verify)
	}
}

var (
	errorsFound = regexp.MustCompile(`(?m)^State-vector .*errors: (\d+)$`)
	statesFound = regexp.MustCompile(`(?m)^ *(\d+) states, stored`)
	unreached   = regexp.MustCompile(`(?m)^\t.*, state \d+, .*$`)
)

func (r run) verify(t *testing.T) {
	t.Parallel()
	dir, source := t.TempDir(), cmp.Or(r.model, "sessions.pml")
	model := kit.Must(os.ReadFile(source))(t)
	kit.Check(t, os.WriteFile(filepath.Join(dir, source), model, 0o600))
	var defines []string
	for _, d := range append(append([]string{}, r.size...), r.more...) {
		defines = append(defines, "-D"+d)
	}
	command(t, dir, "spin", append(append([]string{"-a"}, defines...), source)...)

	build := []string{"-w", "-DMEMLIM=1024", "-o", "pan", "pan.c"} // megabytes
	verify := []string{"-m50000", "-w20"}                          // depth, and the binary logarithm of the size of the hash table
	if r.claim == "" {
		build = append(build, "-DSAFETY")
	} else {
		build = append(build, "-DNFAIR=3")
		verify = append(verify, "-a", "-f", "-N", r.claim)
	}
	if *large { // optimization takes longer than a small search
		build = append(build, "-O2")
	}
	command(t, dir, "gcc", build...)
	start := time.Now()
	out, peak := command(t, dir, "./pan", verify...)
	took := time.Since(start)

	found, states := errorsFound.FindStringSubmatch(out), statesFound.FindStringSubmatch(out)
	if found == nil || states == nil {
		t.Fatalf("no result from pan:\n%s", out)
	}
	t.Logf("%s states, %.1f s, %d MB", states[1], took.Seconds(), peak>>20)
	if r.broke == "" {
		r.wantWhole(t, out)
	}
	switch broken := found[1] != "0"; {
	case broken && r.broke == "":
		replay, _ := command(t, dir, "spin", append(append([]string{"-t", "-p", "-g"}, defines...), source)...)
		t.Errorf("a promise is broken:\n%s\nthe last steps:\n%s", out, replay[max(0, len(replay)-20_000):])
	case !broken && r.broke != "":
		t.Error("the model found no fault")
	case broken && !strings.Contains(strings.ReplaceAll(out, " ", ""), strings.ReplaceAll(r.broke, " ", "")):
		t.Errorf("another promise than %q is broken:\n%s", r.broke, out)
	}
}

// wantWhole checks that the search was complete and reached each line of the model. An unreachable line proves nothing.
func (r run) wantWhole(t *testing.T, out string) {
	for _, partial := range []string{"Search not completed", "max search depth too small", "MEMLIM"} {
		if strings.Contains(out, partial) {
			t.Errorf("the search is not complete: %s", partial)
		}
	}
	for _, line := range unreached.FindAllString(out, -1) {
		if !strings.HasSuffix(line, `"-end-"`) { // processes do not end
			t.Errorf("unreachable: %s", line)
		}
	}
}

// command runs a program and returns its output and peak memory in bytes. It ignores the exit code of pan.
// It sets no time limit, because a busy machine takes many times as long. MEMLIM ends a search that is too large.
func command(t *testing.T, dir, name string, args ...string) (out string, peak int64) {
	t.Helper()
	peers.Need(t, "spin", "gcc")
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	var b bytes.Buffer
	cmd.Stdout, cmd.Stderr = &b, &b
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, &b)
	}
	if usage, ok := cmd.ProcessState.SysUsage().(*syscall.Rusage); ok {
		peak = usage.Maxrss << 10
	}
	return b.String(), peak
}
