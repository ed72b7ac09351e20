// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
)

func TestWhichEndsOfASessionEndProcesses(t *testing.T) {
	const none = unix.Signal(0)
	for _, c := range []struct {
		end                 session.End
		onKill, withSession unix.Signal
	}{
		{session.End{Reason: session.ReasonKilled}, unix.SIGKILL, unix.SIGKILL},
		{session.End{Reason: session.ReasonLocked}, unix.SIGKILL, unix.SIGKILL},
		{session.End{Reason: session.ReasonLogout}, none, unix.SIGKILL},
		{session.End{Reason: session.ReasonProvider}, none, unix.SIGKILL},
		{session.End{Reason: session.ReasonIdle}, none, unix.SIGTERM},
		{session.End{Reason: session.ReasonAbsolute}, none, unix.SIGTERM},
		{session.End{Reason: session.ReasonKilled, By: session.ByConfiguration}, none, unix.SIGKILL},
		{session.End{Reason: session.ReasonKilled, By: session.ByJournal}, none, unix.SIGKILL},
	} {
		t.Run(string(c.end.Reason)+c.end.By, func(t *testing.T) {
			r := newRig(t)
			s := r.signIn("ann")
			want := map[int]unix.Signal{r.job(s, onKill): c.onKill, r.job(s, withSession): c.withSession}
			bystander := r.job(r.signIn("bob"), withSession)

			r.end(s, c.end)
			for pid, signal := range want {
				if signal == none {
					r.wantRunning("the job", pid)
					continue
				}

				r.wantEnded("the job", pid)
				if got := r.kernel.Signals(pid); !slices.Equal(got, []unix.Signal{signal}) {
					t.Errorf("got %v, want %v", got, signal)
				}
			}
			r.wantRunning("another person's job", bystander)
		})
	}
}

// No node asks about these orders. That is how a node learns of them after it was off.
func TestLateOrdersEndYesterdaysProcesses(t *testing.T) {
	for name, order := range map[string]func(*rig){
		"name":    func(r *rig) { r.killByName("ann", r.endFor(session.ReasonKilled)) },
		"subject": func(r *rig) { r.killByName("id-of-ann", r.endFor(session.ReasonKilled)) },
		"today's session": func(r *rig) {
			r.end(r.signIn("ann"), r.endFor(session.ReasonKilled))
		},
		"lock of a group": func(r *rig) {
			lock := session.Lock{ID: "l", Group: "contractors", End: r.endFor(session.ReasonLocked)}
			r.raise(lock.Cutoffs(r.Table.Origin(), r.clock.Boot())...)
		},
		"lock that was lifted meanwhile": func(r *rig) {
			lock := session.Lock{ID: "l", Name: "ann", End: r.endFor(session.ReasonLocked)}
			r.raise(lock.Cutoffs(r.Table.Origin(), r.clock.Boot())...)
			r.raise(lock.Unlock(r.Table.Origin(), r.clock.Boot(), r.endFor("unlocked")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			job := r.job(r.signIn("ann", "contractors"), onKill)
			bystander := r.job(r.signIn("bob"), onKill)
			r.pass(48 * time.Hour)
			r.forgetSessions()
			r.wantRunning("the job of an expired session", job)

			order(r)
			r.wantEnded("yesterday's job", job)
			r.wantRunning("another person's job", bystander)
		})
	}
}

func TestOldOrderSparesALaterSignIn(t *testing.T) {
	for name, order := range map[string]func(*rig, session.Session, session.End){
		"name":    func(r *rig, _ session.Session, end session.End) { r.killByName("ann", end) },
		"session": func(r *rig, s session.Session, end session.End) { r.end(s, end) },
	} {
		for _, skew := range []time.Duration{-time.Hour, 0, time.Hour} { // of the node that takes the order
			t.Run(fmt.Sprint(name, skew), func(t *testing.T) {
				r := newRig(t)
				first := r.signIn("ann")
				old := r.job(first, onKill)

				end := r.endFor(session.ReasonKilled)
				end.At = end.At.Add(skew)
				order(r, first, end)
				r.wantEnded("the old job", old)

				second := r.signIn("ann")
				job := r.job(second, onKill)
				r.end(second, r.endFor(session.ReasonIdle))
				r.wantRunning("the job of the later sign-in", job)

				r.Tracker = New(r.Config)
				r.wantRunning("that job, after a restart,", job)
			})
		}
	}
}

func TestOrderThatArrivesAfterALaterSessionHasEnded(t *testing.T) {
	r := newRig(t)
	first := r.signIn("ann")
	old := r.job(first, onKill)
	r.end(first, r.endFor(session.ReasonIdle))

	kill := session.Cutoff{Subject: "ann", End: r.endFor(session.ReasonKilled), Before: session.OriginTime(r.clock.Boot())}
	kill.End.At = kill.End.At.Add(time.Hour)

	second := r.signIn("ann")
	job := r.job(second, onKill)
	r.end(second, r.endFor(session.ReasonIdle))

	r.raise(kill)
	r.wantEnded("the job from before the order", old)
	r.wantRunning("the job of the later sign-in", job)
}

func TestKillOfOneSessionSparesAnotherForGood(t *testing.T) {
	r := newRig(t)
	desktop := r.signIn("ann")
	job := r.job(desktop, onKill)

	r.end(r.signIn("ann"), r.endFor(session.ReasonKilled))
	r.wantRunning("the job of the live session", job)

	r.end(desktop, r.endFor(session.ReasonIdle))
	r.wantRunning("that job, after its session's timeout,", job)
}

func TestRestoredBackupIsNoKill(t *testing.T) {
	r := newRig(t)
	job := r.job(r.signIn("ann"), onKill)
	r.forgetSessions()

	end := r.endFor(session.ReasonKilled)
	end.By = session.ByRestore
	r.killByName("", end)
	if err := r.Table.RequireAuthentication(); err != nil {
		t.Fatal(err)
	}
	r.wantRunning("the job", job)
}

func TestExtensionMovesTheLoginAndItsDeadline(t *testing.T) {
	r := newRig(t)
	first := r.signIn("ann")
	job := r.job(first, withSession)

	r.pass(30 * time.Minute)
	second := r.extend(first)
	r.wantRunning("the job", job)

	list := must(r.Keeper.List(t.Context(), reaper.ListOptions{}))
	if o := decodeOwner(&list[0].Login); o.Session.ID != second.ID || list[0].Deadline != second.Until {
		t.Errorf("the record has %v until %v, want %v until %v", o.Session.ID, list[0].Deadline, second.ID, second.Until)
	}

	r.end(second, r.endFor(session.ReasonLogout))
	r.wantEnded("the job", job)
}

func TestTimeoutWaitsForNewsFromTheCluster(t *testing.T) {
	r := newRig(t)
	s := r.signIn("ann")
	job := r.job(s, withSession)

	r.informed = false
	r.end(s, r.endFor(session.ReasonAbsolute))
	r.wantRunning("the job", job)

	r.informed = true
	r.wantEnded("the job", job)
}

func TestTimeoutOutlivesAnUpgradeOfTheKeeper(t *testing.T) {
	r := newRig(t)
	s := r.signIn("ann")
	job := r.start(s, withSession, fakemarks.IgnoresTERM)
	r.end(s, r.endFor(session.ReasonIdle))

	r.restartKeeper()
	r.review()
	r.pass(reaper.Grace)
	r.wantEnded("the job", job)
}

func TestLockOfAGroupSparesAFormerMember(t *testing.T) {
	r := newRig(t)
	asContractor := r.signIn("ann", "contractors")
	job := r.job(asContractor, onKill)
	r.end(asContractor, r.endFor(session.ReasonIdle))
	r.signIn("ann", "staff")
	r.review()
	r.forgetSessions()

	lock := session.Lock{ID: "l", Group: "contractors", End: r.endFor(session.ReasonLocked)}
	r.raise(lock.Cutoffs(r.Table.Origin(), r.clock.Boot())...)
	r.wantRunning("the job", job)
}

// The node was off during both ends.
func TestLateKillOfOneSessionSparesAnotherThatWasLive(t *testing.T) {
	r := newRig(t)
	desktop := r.signIn("ann")
	job := r.job(desktop, onKill)

	_, _ = r.Table.End(r.signIn("ann").ID, r.endFor(session.ReasonKilled))
	r.end(desktop, r.endFor(session.ReasonIdle))
	r.wantRunning("the job", job)
}

func TestOldOrderSparesWhoGetsItsNameOrGroupLater(t *testing.T) {
	r := newRig(t)
	first := r.signIn("ann")
	job := r.job(first, onKill)
	r.end(first, r.endFor(session.ReasonIdle))

	r.killByName("sam", r.endFor(session.ReasonKilled))
	lock := session.Lock{ID: "l", Group: "dba", End: r.endFor(session.ReasonLocked)}
	r.raise(lock.Cutoffs(r.Table.Origin(), r.clock.Boot())...)
	r.raise(lock.Unlock(r.Table.Origin(), r.clock.Boot(), r.endFor("unlocked")))

	r.pass(time.Minute)
	renamed := session.Identity{Issuer: "idp", Subject: "id-of-ann", UserName: "sam", Groups: []string{"dba"}}
	must(r.Table.Create(session.Session{Identity: renamed, Key: session.Key{1}}, time.Hour))
	r.wantRunning("the job", job)
}

func TestKillOfANamesakeSparesTheForgottenOwnerOfTheName(t *testing.T) {
	r := newRig(t)
	job := r.job(r.signIn("sam"), onKill)
	r.pass(40 * 24 * time.Hour)
	r.forgetSessions()

	namesake := session.Identity{Issuer: "idp", Subject: "another", UserName: "sam"}
	must(r.Table.Create(session.Session{Identity: namesake, Key: session.Key{1}}, time.Hour))
	r.killByName("sam", r.endFor(session.ReasonKilled))
	r.wantRunning("the job", job)
}

func TestStricterPolicySparesSessionsThatHadEnded(t *testing.T) {
	r := newRig(t)
	ended := r.signIn("ann")
	old := r.job(ended, onKill)
	r.end(ended, r.endFor(session.ReasonLogout))
	live := r.signIn("bob")
	job := r.job(live, onKill)

	r.Policies = func() map[string]Policy { return map[string]Policy{onKill: {WithSession: true}} }
	r.wantRunning("the job of the ended session", old)
	r.end(live, r.endFor(session.ReasonLogout))
	r.wantEnded("the job of the session that was live", job)
}

// A second curfew login makes a new key, and then signs the old one out as superseded.
func TestSignInWithANewKeyTakesTheLoginOver(t *testing.T) {
	r := newRig(t)
	first := r.signIn("ann")
	job := r.job(first, withSession)
	r.pass(10 * time.Minute)
	desktop := r.signIn("ann")

	r.pass(10 * time.Minute)
	second := r.signIn("ann")
	r.end(first, session.End{Reason: session.ReasonSuperseded, At: r.clock.Wall()})
	r.pass(10 * time.Minute)
	r.end(desktop, r.endFor(session.ReasonLogout))
	r.wantRunning("the job", job)

	r.end(second, r.endFor(session.ReasonLogout))
	r.wantEnded("the job", job)
}

// Another person has signed in with that browser, or the new session has not reached this node.
func TestReplacedSessionWithoutASuccessorLastsUntilItsDeadline(t *testing.T) {
	r := newRig(t)
	s := r.signIn("ann")
	job := r.job(s, withSession)

	signedOut := r.signIn("ann")
	r.end(signedOut, r.endFor(session.ReasonLogout))
	r.end(s, session.End{Reason: session.ReasonSuperseded, At: r.clock.Wall().Add(time.Second)})
	r.pass(50 * time.Minute)
	r.wantRunning("the job", job)

	r.pass(10 * time.Minute)
	r.wantEnded("the job", job)
}
