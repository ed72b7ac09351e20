// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
)

func TestOrderReportsWhatTheReviewHasEndedFirst(t *testing.T) {
	r := newRig(t)
	job := r.job(r.signIn("ann"), onKill)

	end := r.endFor(session.ReasonKilled)
	r.killByName("ann", end)
	r.wantEnded("the job", job)
	kit.Eventually(t, "an audit record", func() bool { r.review(); return len(r.audit) > 0 })

	got := r.conclude("ann", end, r.clock.Boot()) // another node can only estimate when the order began
	if got.ProcessCounts != (api.ProcessCounts{Ended: 1}) || len(got.List) != 1 {
		t.Fatalf("%+v", got)
	}
	if p := got.List[0]; p.PID != job || p.User != "ann" || p.Program != "job" || p.Outcome != api.OutcomeEnded {
		t.Errorf("%+v", p)
	}

	if again := r.conclude("ann", r.endFor(session.ReasonKilled), r.clock.Boot()); again.Total() != 0 {
		t.Errorf("a second kill: %+v", again)
	}
	r.review()
	if len(r.audit) != 1 || r.audit[0].Ended != 1 {
		t.Errorf("the trail has %+v", r.audit)
	}
}

// A kill by --group or --where leaves nothing in the table if its people have no live session.
func TestOnlyAKillEndsWhatItsQuestionSelects(t *testing.T) {
	r := newRig(t)
	yesterday := r.signIn("ann")
	old := r.job(yesterday, onKill)
	r.end(yesterday, r.endFor(session.ReasonIdle))
	live := r.job(r.signIn("ann"), onKill)

	if got := r.conclude("ann", r.endFor(session.ReasonLogout), r.clock.Boot()); got.Total() != 0 || !r.kernel.Runs(old) {
		t.Errorf("a sign-out: %+v", got)
	}
	if got := r.conclude("ann", r.endFor(session.ReasonKilled), r.clock.Boot()); got.Ended != 1 || r.kernel.Runs(old) {
		t.Errorf("a kill: %+v", got)
	}
	r.wantRunning("the job of the live session", live)
}

func TestEachOrderReportsSurvivorsAndLostMarks(t *testing.T) {
	r := newRig(t)
	s := r.signIn("ann")
	stuck := r.start(s, onKill, fakemarks.Stuck)
	login, _ := r.find(&s, onKill, "")
	r.kernel.Lose(login)

	for range 2 {
		end := r.endFor(session.ReasonKilled)
		r.killByName("ann", end)
		order := Order{End: end, Began: r.clock.Boot(), Means: func(*session.Session, string) bool { return true }}

		got := r.Conclude(t.Context(), order)
		if got.ProcessCounts != (api.ProcessCounts{Left: 1, Lost: 1}) || got.List[0].PID != stuck {
			t.Fatalf("%+v", got)
		}
		if v := api.Judge(api.KillRequest{}, api.KillResult{Verified: true, Processes: got.ProcessCounts}); !v.Failed() ||
			!v.Has(api.ProblemProcessLeft) || !v.Has(api.ProblemProcessLost) {
			t.Errorf("%+v", v)
		}
	}
}

func TestKillLocalSelectsByTheRecords(t *testing.T) {
	for name, c := range map[string]struct {
		req   func(today session.ID) api.KillRequest
		ended string
	}{
		"name":    {func(session.ID) api.KillRequest { return api.KillRequest{Subject: "ANN"} }, "yesterday today desktop"},
		"all":     {func(session.ID) api.KillRequest { return api.KillRequest{All: true} }, "yesterday today desktop bob"},
		"session": {func(id session.ID) api.KillRequest { return api.KillRequest{Session: id.Short()} }, "yesterday today"},
		"nobody":  {func(session.ID) api.KillRequest { return api.KillRequest{Subject: "cat"} }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			yesterday := r.signIn("ann")
			today := r.signIn("ann")
			jobs := map[string]int{
				"yesterday": r.job(yesterday, onKill), "today": r.job(today, onKill),
				"desktop": r.job(r.signIn("ann"), onKill), "bob": r.job(r.signIn("bob"), onKill),
			}
			r.end(yesterday, r.endFor(session.ReasonIdle))

			for _, dryRun := range []bool{true, false} {
				req := c.req(today.ID)
				req.DryRun = dryRun
				got := NewLocalKill(r.kernel, r.clock, req, nil).Run(kit.Patience)
				if got.ProcessCounts != (api.ProcessCounts{Ended: len(strings.Fields(c.ended))}) {
					t.Errorf("dry run %v: %+v", dryRun, got)
				}

				for job, pid := range jobs {
					if want := dryRun || !strings.Contains(c.ended, job); r.kernel.Runs(pid) != want {
						t.Errorf("dry run %v: the job %q runs: %v", dryRun, job, !want)
					}
				}
			}
		})
	}
}

func TestConnectionsOfASessionShareOneRecord(t *testing.T) {
	r := newRig(t)
	s := r.signIn("ann")

	var burst sync.WaitGroup
	for range 30 {
		burst.Go(func() {
			if err := r.connect(s, onKill); err != nil {
				t.Error(err)
			}
		})
	}
	burst.Wait()

	if logins := must(r.kernel.Logins()); len(logins) != 1 || len(must(r.kernel.Claims())) != 30 {
		t.Errorf("%d logins", len(logins))
	}
}

func TestOnePersonCannotUseUpTheRecords(t *testing.T) {
	r := newRig(t)

	r.stopKeeper() // it would delete a record that has neither a claim nor a process yet
	for id := range uint64(MaxPerPerson) {
		o := owner{Until: r.clock.Boot().Add(time.Hour)}
		o.Session = session.Session{ID: session.NewID(), Identity: session.Identity{Issuer: "idp", Subject: "id-of-ann"}}
		_ = r.kernel.Put(1<<60+id, onKill, must(o.encode()))
		r.kernel.Start(1<<60+id, "job", fakemarks.Obeys)
	}
	r.restartKeeper()
	r.review()

	if err := r.connect(r.signIn("ann"), onKill); session.ReasonOf(err) != session.ReasonTooMany {
		t.Errorf("one more: %v", err)
	}
	if err := errors.Join(r.connect(r.signIn("bob"), onKill), r.connect(r.signIn("ann"), "untracked")); err != nil {
		t.Error(err)
	}
}

func TestManyGroupsKeepNobodyOut(t *testing.T) {
	var groups []string
	for i := range 500 {
		groups = append(groups, fmt.Sprintf("%036d", i))
	}

	r := newRig(t)
	job := r.job(r.signIn("ann", groups...), onKill)
	if size := len(must(r.kernel.Logins())[0].Owner); size > procmark.MaxOwner || size < 3000 {
		t.Errorf("the record has %d bytes", size)
	}

	r.forgetSessions()
	r.killByName("ann", r.endFor(session.ReasonKilled))
	r.wantEnded("the job", job)
}

// The records stay in the kernel through upgrades.
func TestOwnerOfTheFirstReleaseIsRead(t *testing.T) {
	const stored = `{"session":{"id":"04000000000000000000000000","identity":{"issuer":"idp","subject":"u1"},"born":5},` +
		`"until":7,"service":"ssh.db1","began":6,"names":["ann"],"spared":"2026-01-02T03:04:05Z"}`

	o := decodeOwner(&procmark.Login{Owner: []byte(stored)})
	isWhole := o.Session.ID == session.ID{1} && o.Session.Born == 5 && o.Until == 7 && o.Service == "ssh.db1" && o.Began == 6
	if !isWhole || !o.hasName("Ann") || !o.hasName("u1") || o.Spared.Year() != 2026 {
		t.Errorf("%+v", o)
	}
}

func TestOrderRightAfterALocalKillIsOver(t *testing.T) {
	r := newRig(t)
	r.job(r.signIn("ann"), onKill)
	NewLocalKill(r.kernel, r.clock, api.KillRequest{All: true}, nil).Run(kit.Patience)

	if got := r.conclude("ann", r.endFor(session.ReasonLogout), r.clock.Boot()); got.ProcessCounts != (api.ProcessCounts{}) {
		t.Errorf("%+v", got)
	}
}

func TestKillOfAGroupFindsWhatAMemberHasStartedBeforeJoining(t *testing.T) {
	r := newRig(t)
	for _, s := range []session.Session{r.signIn("bob"), r.signIn("bob", "contractors"), r.signIn("ann")} {
		r.job(s, onKill)
		r.end(s, r.endFor(session.ReasonIdle))
	}

	inGroup := func(s *session.Session, _ string) bool { return s.Identity.HasGroup("contractors") }
	if got := r.Preview(t.Context(), inGroup, false); got.Ended != 2 {
		t.Errorf("the dry run: %+v", got)
	}

	order := Order{End: r.endFor(session.ReasonKilled), Began: r.clock.Boot(), Means: inGroup, Patience: kit.Patience}
	if got := r.Conclude(t.Context(), order); got.Ended != 2 {
		t.Errorf("the kill: %+v", got)
	}
}

func TestOwnerThatNoLongerFitsLeavesTheRecordWhole(t *testing.T) {
	r := newRig(t)
	s := r.signIn("ann")
	r.job(s, onKill)

	l := r.all()[0]
	tooLarge := l.owner
	tooLarge.Session.Identity.Name = strings.Repeat("x", procmark.MaxOwner)
	if err := r.updateLocked(t.Context(), l, tooLarge, 0); err != nil {
		t.Fatal(err)
	}

	if o := decodeOwner(&must(r.kernel.Logins())[0]); o.Session.ID != s.ID || !o.hasName("ann") {
		t.Errorf("the record has %+v", o)
	}
}
