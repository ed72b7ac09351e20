// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
)

// Services of a rig.
const (
	onKill      = "on-kill"
	withSession = "with-session"
	sparing     = "sparing"
)

var policies = map[string]Policy{onKill: {}, withSession: {WithSession: true}, sparing: {WithSession: true, SpareShared: true}}

// jumpingClock runs, and can also be put forward.
type jumpingClock struct {
	began time.Time
	ahead atomic.Int64
}

func (c *jumpingClock) Wall() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

func (c *jumpingClock) Boot() session.Instant {
	return session.Instant(time.Hour + c.Wall().Sub(c.began))
}

func (c *jumpingClock) Coarse() session.Instant { return c.Boot() }

// rig has a real table, Tracker and Keeper, and a fake kernel. The tests call review in the place of Tracker.Run.
type rig struct {
	*Tracker
	t        testing.TB
	clock    *jumpingClock
	kernel   *fakemarks.Kernel
	sshd     net.Listener
	informed bool
	audit    []api.AuditedProcesses

	restartKeeper, stopKeeper func()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newRig(t testing.TB) *rig {
	r := &rig{t: t, clock: &jumpingClock{began: time.Now()}, kernel: fakemarks.New(), informed: true}
	r.sshd = must(net.Listen("tcp", "127.0.0.1:0"))
	run := must(os.MkdirTemp("", "logins")) // the path of a socket must be short
	log := slog.New(slog.DiscardHandler)

	r.restartKeeper = func() {
		r.stopKeeper()
		keeper := reaper.NewKeeper(r.kernel, r.clock.Boot, log)
		services := map[string]reaper.Service{}
		for name, policy := range policies {
			services[name] = reaper.Service{Upstream: r.sshd.Addr().String(), SpareShared: policy.SpareShared}
		}
		keeper.Use(services)
		l := must(net.ListenUnix("unix", &net.UnixAddr{Name: reaper.SocketPath(run)}))

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { keeper.Serve(ctx, l, func(*net.UnixConn) bool { return true }) })
		running.Go(func() { _ = keeper.Run(ctx) })
		r.stopKeeper = func() {
			cancel()
			running.Wait()
		}
	}
	r.stopKeeper = func() {}
	r.restartKeeper()
	t.Cleanup(func() {
		r.stopKeeper()
		_ = r.sshd.Close()
		_ = os.RemoveAll(run)
	})

	r.Tracker = New(Config{
		Clock: r.clock, Log: log, Keeper: reaper.NewClient(run), Informed: func() bool { return r.informed },
		Policies: func() map[string]Policy { return policies },
		Ended: func(_ *session.Session, _ string, _ session.End, p api.AuditedProcesses) {
			r.audit = append(r.audit, p)
		},
	})
	r.forgetSessions()
	return r
}

// forgetSessions restarts the proxy process with an empty table, as a day after the last deadline.
func (r *rig) forgetSessions() {
	config := r.Config
	config.Table = must(session.NewTable(session.TableConfig{Clock: r.clock}))
	r.Tracker = New(config)
}

func (r *rig) pass(d time.Duration) { r.clock.ahead.Add(int64(d)) }

func (r *rig) signIn(name string, groups ...string) session.Session {
	r.pass(time.Second)
	s := session.Session{Identity: session.Identity{Issuer: "idp", Subject: "id-of-" + name, UserName: name, Groups: groups}}
	_, _ = rand.Read(s.Key[:])
	return must(r.Table.Create(s, time.Hour))
}

func (r *rig) extend(old session.Session) session.Session {
	next := session.Session{Identity: old.Identity, Key: old.Key, Supersedes: old.ID}
	return must(r.Table.Create(next, time.Hour))
}

func (r *rig) connect(s session.Session, service string) error {
	conn := must(net.Dial("tcp", r.sshd.Addr().String()))
	defer conn.Close()

	accepted := must(r.sshd.Accept()) // in a burst, it can be that of another call
	r.t.Cleanup(func() { _ = accepted.Close() })

	c := session.NewConnection(s.ID)
	c.Service = service
	return r.Claim(c, conn.(*net.TCPConn))
}

// start logs in, starts a job, logs out, and returns the job's PID.
func (r *rig) start(s session.Session, service string, habit fakemarks.Habit) int {
	r.t.Helper()
	if err := r.connect(s, service); err != nil {
		r.t.Fatal(err)
	}

	login, _ := r.find(&s, service, "")
	return r.kernel.Start(login, "job", habit)
}

func (r *rig) job(s session.Session, service string) int { return r.start(s, service, fakemarks.Obeys) }

func (r *rig) endFor(reason session.Reason) session.End {
	r.pass(time.Second)
	return session.End{Reason: reason, By: "root@control", At: r.clock.Wall()}
}

func (r *rig) end(s session.Session, end session.End) {
	_, _ = r.Table.End(s.ID, end)
	r.review()
}

// killByName raises the cutoff of a kill, as it also comes from another node.
func (r *rig) killByName(name string, end session.End) {
	w := session.Cutoff{Subject: name, Before: session.OriginTime(r.clock.Boot()), End: end}
	w.SetIssuer("")
	r.raise(w)
}

func (r *rig) raise(cutoffs ...session.Cutoff) {
	for _, w := range cutoffs {
		if _, _, err := r.Table.Raise(w); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *rig) review() {
	r.t.Helper()
	if err := r.step(context.Background(), new(session.Instant)); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) wantEnded(what string, pid int) {
	r.t.Helper()
	r.review()
	kit.Eventually(r.t, what+" ends", func() bool { return !r.kernel.Runs(pid) })
}

// wantRunning also fails if an end has only begun.
func (r *rig) wantRunning(what string, pid int) {
	r.t.Helper()
	r.review()

	for _, status := range must(r.Keeper.List(context.Background(), reaper.ListOptions{Running: true})) {
		for _, p := range status.Running {
			if p.PID == pid && status.Outcome == nil {
				return
			}
		}
	}
	r.t.Errorf("%s was ended", what)
}

// conclude asks as an order about one person does.
func (r *rig) conclude(name string, end session.End, began session.Instant) Report {
	means := func(s *session.Session, _ string) bool { return s.Identity.UserName == name }
	return r.Conclude(context.Background(), Order{End: end, Began: began, Means: means, Patience: kit.Patience})
}
