// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// auditDir returns the directory of the audit trail.
func (r *rig) auditDir() string { return filepath.Join(r.Dir, "audit") }

// mustVerifyTrail checks that no record was changed.
func (r *rig) mustVerifyTrail(t *testing.T) {
	t.Helper()
	r.MustCurfew(t, "audit", "verify", "--dir", r.auditDir())
}

// killedInTrail returns the sessions that the audit trail has with a kill.
func (r *rig) killedInTrail(t *testing.T) map[session.ID]bool {
	t.Helper()
	var found api.AuditResult
	text := r.MustCurfew(t, "audit", "--action", api.AuditKill, "--limit", "10000", "-o", "json").Stdout
	if err := json.Unmarshal([]byte(text), &found); err != nil || found.More {
		t.Fatalf("audit: %v, more records %t", err, found.More)
	}
	killed := map[session.ID]bool{}
	for _, record := range found.Records {
		for _, s := range record.Kill.Sessions {
			killed[s.ID] = true
		}
	}
	return killed
}

// killInLoop creates and kills sessions until the agent does not answer. It calls acknowledged after each kill.
func (r *rig) killInLoop(ctx context.Context, acknowledged func(session.ID)) error {
	c := control.NewClient(r.Socket)
	for {
		key := session.Key{}
		for i := range key {
			key[i] = byte(rand.Uint32())
		}
		made, err := c.CreateSession(ctx, api.CreateSessionRequest{Subject: "alice", TTL: api.Seconds(time.Hour), Key: key})
		if err != nil {
			return nil // the agent was killed
		}
		res, err := c.Kill(ctx, api.KillRequest{Session: made.Session.ID.String(), Reason: "test"})
		if err != nil {
			return nil
		}
		if res.Unrecorded != "" || len(res.Sessions) != 1 {
			return fmt.Errorf("kill: %+v", res)
		}
		acknowledged(made.Session.ID)
	}
}

// Both processes are killed at a random moment while operators kill sessions. Every kill that was acknowledged is in the audit trail.
func TestAuditTrailKeepsAcknowledgedKills(t *testing.T) {
	t.Parallel()
	const rounds, operators = 5, 4
	r := newRig(t, "")
	var acknowledged []session.ID
	for round := range rounds {
		var mu sync.Mutex // guards acknowledged
		enough := make(chan struct{})
		want := len(acknowledged) + 1 + rand.IntN(20)
		var running sync.WaitGroup
		for range operators {
			running.Go(func() {
				if err := r.killInLoop(t.Context(), func(id session.ID) {
					mu.Lock()
					defer mu.Unlock()
					if acknowledged = append(acknowledged, id); len(acknowledged) == want {
						close(enough)
					}
				}); err != nil {
					t.Error(err)
				}
			})
		}
		select {
		case <-enough:
		case <-time.After(harness.Timeout):
			t.Error("too few kills are acknowledged")
		}
		proxy := r.ProxyPID(t)
		time.Sleep(rand.N(5 * time.Millisecond)) // the random moment
		_ = syscall.Kill(proxy, syscall.SIGKILL) // it also ends with the other process
		r.Kill(t)
		running.Wait()
		r.mustVerifyTrail(t)
		if round%2 == 1 { // a crash can cut off the last line, but seldom does
			r.writeHalfLine(t)
			r.mustVerifyTrail(t)
		}
		r.Run(t)
		r.mustVerifyTrail(t)
		recorded := r.killedInTrail(t)
		for i, id := range acknowledged {
			if !recorded[id] {
				t.Errorf("round %d: kill %d of %d is not in the audit trail", round+1, i+1, len(acknowledged))
			}
		}
	}
	t.Logf("%d kills were acknowledged", len(acknowledged))
}

// writeHalfLine adds the beginning of a record to the audit trail.
func (r *rig) writeHalfLine(t *testing.T) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(r.auditDir(), "audit-*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("files of the audit trail: %v, %v", files, err)
	}
	f, err := os.OpenFile(files[len(files)-1], os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString(`{"n":99,"prev":"`)
		err = errors.Join(err, f.Close())
	}
	kit.Check(t, err)
}

// When the file system of the audit trail is full, kills are still recorded, also after a restart. The status shows the problem.
func TestAuditTrailOnAFullDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	r.Stop(t)
	if err := syscall.Mount("curfew-test", r.auditDir(), "tmpfs", 0, "size=4m"); err != nil {
		t.Fatal("mount a small file system: ", err)
	}
	t.Cleanup(func() {
		r.Stop(t)
		if err := syscall.Unmount(r.auditDir(), syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	r.Run(t)
	r.CreateSession(t, "before", time.Hour) // the first record takes the reserve
	filler, err := os.Create(filepath.Join(r.auditDir(), "filler"))
	kit.Check(t, err)
	defer filler.Close()
	for block := make([]byte, 4096); err == nil; {
		_, err = filler.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	for _, when := range []string{"the disk is full", "the agent has restarted"} {
		_, creds := r.CreateSession(t, "alice", time.Hour)
		conn := mustConnect(t, r.addr, creds)
		k, res := r.KillJSON(t, "--subject", "alice", "--reason", "laptop stolen")
		if res.Code != 0 || !k.Verified || k.Unrecorded != "" {
			t.Fatalf("a kill when %s: %+v %+v", when, k, res)
		}
		mustAbort(t, conn)
		if !r.killedInTrail(t)[k.Sessions[0]] {
			t.Errorf("a kill when %s is not in the audit trail", when)
		}
		harness.Eventually(t, "the problem in the status", func() error {
			r.CreateSession(t, "bob", time.Hour) // the first records can fit into the last page
			status := r.MustCurfew(t, "status").Stdout
			for _, want := range []string{"missing from the audit log", "(audit.dir) is nearly full", "free up space"} {
				if !strings.Contains(status, want) {
					return fmt.Errorf("no %q in:\n%s", want, status)
				}
			}
			return nil
		})
		r.mustVerifyTrail(t)
		r.Kill(t)
		r.Run(t)
	}
	harness.Eventually(t, "a lost record", func() error {
		r.CreateSession(t, "bob", time.Hour)
		return r.prints(t, "missing from the audit log", "status")
	})
	kit.Check(t, filler.Truncate(0))
	r.CreateSession(t, "bob", time.Hour)
	harness.Eventually(t, "the end of the problem", func() error {
		if status := r.MustCurfew(t, "status").Stdout; strings.Contains(status, "audit") {
			return errors.New(status)
		}
		return r.prints(t, "records lost", "audit", "--action", api.AuditGap)
	})
}

// prints returns an error unless a curfew command prints a text.
func (r *rig) prints(t *testing.T, text string, args ...string) error {
	t.Helper()
	if out := r.MustCurfew(t, args...).Stdout; !strings.Contains(out, text) {
		return fmt.Errorf("no %q in:\n%s", text, out)
	}
	return nil
}

func TestVerifyShowsProgressOnlyAtATerminal(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	const progress = "verifying: file 1 of 1"

	if out := r.Screen(t, "audit", "verify", "--dir", r.auditDir()).Stdout; strings.Contains(out, progress) {
		t.Errorf("a pipe gets %q", out)
	}

	l := r.Operator()
	out := l.Run(t, l.Exec(t, peers.Find(t, "script"), "-qec", r.Program+" audit verify --dir "+r.auditDir(), "/dev/null"))
	erased := "\r" + progress + "\r" + strings.Repeat(" ", len(progress)) + "\r"
	if out.Code != 0 || !strings.Contains(out.Stdout, erased) {
		t.Errorf("a terminal gets %+v", out)
	}
}

// An agent with the default run directory can have its trail anywhere.
func TestVerifyChecksTheTrailOfTheDefaultAgent(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	r.Reload(t) // makes a record
	const script = `mount -t tmpfs none /run && mkdir /run/curfew && echo "$1" >/run/curfew/agent.json && "$0" audit verify`
	info := fmt.Sprintf(`{"socket": "/run/curfew/control.sock", "audit": %q}`, r.auditDir())
	harness.Eventually(t, "the record to be verified", func() error {
		cmd := r.NewLaptop(t).Exec(t, "unshare", "--mount", "sh", "-c", script, r.Program, info)
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), r.auditDir()+" are intact") {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}
