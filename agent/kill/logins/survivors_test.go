// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"reflect"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
)

func everyLogin(*session.Session, string) bool { return true }

// container adds a shared process to a login that exists.
func (r *rig) container(s session.Session, service string) int {
	login, _ := r.find(&s, service, "")
	return r.kernel.Add(fakemarks.Process{
		Login: login, Program: "conmon", Command: true, Shared: api.SharedScope,
	})
}

// order raises a cutoff for a name, and returns the report.
func (r *rig) order(name string, reason session.Reason) Report {
	end := r.endFor(reason)
	began := r.clock.Boot()
	r.killByName(name, end)
	return r.conclude(name, end, began)
}

func (r *rig) killLocally(req api.KillRequest) Report {
	kill := NewLocalKill(r.kernel, r.clock, req, nil)
	defer kill.Close()
	return kill.Run(kit.Patience)
}

func TestSharedProcessesComeFirstAmongManyJobs(t *testing.T) {
	r := newRig(t)
	ann := r.signIn("ann")
	r.job(ann, onKill)
	login, _ := r.find(&ann, onKill, "")
	for range 20 * reaper.MaxListed {
		r.kernel.Start(login, "job", fakemarks.Obeys)
	}
	container := r.container(ann, onKill)

	for _, got := range []Report{r.Preview(t.Context(), everyLogin, false), r.order("ann", session.ReasonKilled)} {
		if first := got.List[0]; got.Shared != 1 || got.Spared != 0 || first.PID != container || first.Shared == "" {
			t.Errorf("%+v, first %+v", got.ProcessCounts, first)
		}
	}
	r.wantEnded("the container", container)
}

func TestSharedProcessesAreSparedUntilALocalKillOfAll(t *testing.T) {
	for name, end := range map[string]func(*rig, session.Session){
		"kill":       func(r *rig, _ session.Session) { r.order("ann", session.ReasonKilled) },
		"local kill": func(r *rig, _ session.Session) { r.killLocally(api.KillRequest{Subject: "ann"}) },
		"timeout":    func(r *rig, s session.Session) { r.end(s, r.endFor(session.ReasonIdle)) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			ann := r.signIn("ann")
			job := r.job(ann, sparing)
			container := r.container(ann, sparing)
			if got := r.Preview(t.Context(), everyLogin, false); got.ProcessCounts != (api.ProcessCounts{Ended: 1, Spared: 1}) {
				t.Errorf("the dry run: %+v", got)
			}

			end(r, ann)
			r.wantEnded("the job", job)
			r.restartKeeper()

			got := r.order("ann", session.ReasonKilled)
			verdict := api.Judge(api.KillRequest{}, api.KillResult{Verified: true, Processes: got.ProcessCounts})
			if !verdict.Over || !verdict.Has(api.ProblemProcessesSpared) || got.Survivors.Spared[0].PID != container {
				t.Errorf("a later kill: %+v, %+v", got, verdict)
			}
			if signals := r.kernel.Signals(container); len(signals) > 0 {
				t.Errorf("the container got %v", signals)
			}

			got = r.killLocally(api.KillRequest{All: true})
			if r.kernel.Runs(container) || got.ProcessCounts != (api.ProcessCounts{Ended: 1, Shared: 1}) {
				t.Errorf("the local kill of all: %+v", got)
			}
		})
	}
}

func TestAnEndIsRecordedOnceHoweverLongItsLoginStays(t *testing.T) {
	r := newRig(t)
	ann := r.signIn("ann")
	r.job(ann, sparing)
	r.container(ann, sparing)
	r.order("ann", session.ReasonKilled)
	r.review()
	r.review()

	r.forgetSessions()
	r.review()
	if len(r.audit) != 1 || r.audit[0].ProcessCounts != (api.ProcessCounts{Ended: 1, Spared: 1}) {
		t.Errorf("%+v", r.audit)
	}
}

func TestMaintenanceSparesProcesses(t *testing.T) {
	r := newRig(t)
	ann := r.signIn("ann")
	job := r.job(ann, onKill)
	bound := r.job(ann, withSession)

	for _, got := range []Report{r.Preview(t.Context(), everyLogin, true), r.order("ann", session.ReasonMaintenance)} {
		if got.ProcessCounts != (api.ProcessCounts{GoOn: 2}) {
			t.Errorf("%+v", got)
		}
	}
	if _, err := r.Table.ByID(ann.ID); session.ReasonOf(err) != session.ReasonMaintenance {
		t.Errorf("the session: %v", err)
	}
	r.wantRunning("the job that ends with its session", bound)

	r.pass(time.Hour)
	r.wantEnded("that job, at the session's deadline,", bound)
	r.wantRunning("the job", job)

	r.order("ann", session.ReasonKilled)
	r.wantEnded("the job", job)
}

func TestMaintenanceHidesNoEarlierKillFromALateNode(t *testing.T) {
	for _, name := range []string{"ann", ""} { // empty for everybody
		r := newRig(t)
		job := r.job(r.signIn("ann"), onKill)
		r.pass(25 * time.Hour)
		r.forgetSessions()

		r.killByName(name, r.endFor(session.ReasonKilled))
		r.killByName(name, r.endFor(session.ReasonMaintenance))
		r.wantEnded("the job", job)
	}
}

func TestMaintenanceShieldsNoJobFromALaterOrder(t *testing.T) {
	r := newRig(t)
	ann := r.signIn("ann")
	job := r.job(ann, onKill)
	bound := r.job(ann, withSession)
	r.end(ann, r.endFor(session.ReasonMaintenance))
	cutoff, _ := r.Table.ExtensionsCutoff(ann.ID)
	if _, _, err := r.Table.Raise(cutoff); err != nil {
		t.Fatal(err)
	}

	r.order("ann", session.ReasonProvider)
	r.wantEnded("the job that ends with its session", bound)
	r.wantRunning("the other job", job)

	r.end(ann, r.endFor(session.ReasonKilled))
	if w, _ := r.Table.ExtensionsCutoff(ann.ID); !w.End.IsKill() {
		t.Errorf("a late node gets %+v", w.End)
	}
	r.wantEnded("the other job", job)
}

func TestJobsThatOutliveARevocationAreShown(t *testing.T) {
	for name, revoke := range map[string]func(*rig, session.Session){
		"a refused refresh": func(r *rig, s session.Session) { r.end(s, r.endFor(session.ReasonProvider)) },
		"a refused refresh of a later session": func(r *rig, s session.Session) {
			r.end(s, r.endFor(session.ReasonIdle))
			r.end(r.signIn("ann"), r.endFor(session.ReasonProvider))
		},
		"a refused refresh of another session, before a timeout": func(r *rig, s session.Session) {
			r.end(r.signIn("ann"), r.endFor(session.ReasonProvider))
			r.end(s, r.endFor(session.ReasonIdle))
		},
		"an event after a timeout": func(r *rig, s session.Session) {
			r.end(s, r.endFor(session.ReasonIdle))
			if got := r.order("ann", session.ReasonProvider); got.GoOn != 1 || len(got.Survivors.Revoked) != 1 {
				r.t.Errorf("the order: %+v", got)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			shown := func() []api.RevokedUser { return r.Running(t.Context(), everyLogin, 0).Survivors.Revoked }
			bob := r.signIn("bob")
			r.job(bob, onKill)
			r.end(bob, r.endFor(session.ReasonLogout))

			ann := r.signIn("ann")
			job := r.job(ann, onKill)
			revoke(r, ann)
			r.pass(lockDelay)
			r.review()
			r.review()

			r.forgetSessions()
			r.wantRunning("the job", job)
			got := shown()
			if len(got) != 1 || got[0].Processes != 1 || got[0].Command != "curfew kill --subject id-of-ann" {
				t.Errorf("the list has %+v", got)
			}
			if len(r.audit) != 1 || r.audit[0].GoOn != 1 || len(r.audit[0].Survivors.Revoked) != 1 {
				t.Errorf("the trail has %+v", r.audit)
			}

			r.signIn("ann")
			r.review()
			r.forgetSessions()
			if got := shown(); len(got) > 0 {
				t.Errorf("after a new sign-in, the list has %+v", got)
			}
		})
	}
}

func TestUnmarkedProcessesAreCounted(t *testing.T) {
	const uid = 4242

	for _, gotMarks := range []bool{true, false} {
		r := newRig(t)
		add := func(login uint64, program string, account uint32) int {
			p := procmark.Process{Login: login, Program: program, Account: account, Command: true}
			return r.kernel.Add(fakemarks.Process{Process: p})
		}
		logIn := func(name string) uint64 {
			s := r.signIn(name)
			if err := r.connect(s, onKill); err != nil {
				t.Fatal(err)
			}
			login, _ := r.find(&s, onKill, "")
			r.kernel.LogIn(login, uid)
			return login
		}

		add(0, "systemd", uid)
		add(0, "of another user", uid+1)
		add(logIn("bob"), "of a colleague", uid)
		want := api.UnmarkedProcesses{UnixUser: "4242", Count: 1, PIDs: []int{add(0, "tmux: server", uid)}, Service: onKill}

		login := logIn("ann")
		if gotMarks {
			r.kernel.Exit(add(login, "tmux: client", uid))
			want.Service = ""
		}

		got := r.order("ann", session.ReasonKilled)
		if !reflect.DeepEqual(got.Survivors.Unmarked, []api.UnmarkedProcesses{want}) || got.Total() > 0 {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
}
