// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package terminator closes connections. It ties each connection to its session in the kernel and carries out a
// session's termination: close the gate, cancel running statements, destroy the sockets, verify that none are left, and
// report.
//
// It doesn't make decisions. The session table says when a session ends, and policy says which connections can stay
// open.
//
//	register.go   registers connections in the kernel
//	upstreams.go  registers browsers' additional upstream sockets
//	end.go        terminates sessions
//	cut.go        closes individual connections
//	destroy.go    has the sockets destroyed in both cases
//	deadline.go   enforces connection deadlines
//	idle.go       closes connections that are idle for longer than their service allows
//	cancel.go     cancels a connection's running statements
//	locks.go      holds the locks of idle connections in the meantime; cancelphases.go says for how long
//	statements.go finds the statements that may still be running after a termination request
//	gate.go       session entries in the kernel
//	localkill.go  notes from "curfew kill --local" to the agent
//	localend.go   applies those notes
//	notewatch.go  waits for those notes
//	handover.go   hands the entries to the process that an upgrade starts
//	label.go      users' names in the kernel, for "curfew kill --local"
//	breakglass.go "curfew kill --local" itself, which works without the agent
//	localprocesses.go  the part of that command that handles the processes of SSH logins
package terminator

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// Cluster is a *cluster.Node, which may be nil.
type Cluster interface {
	// Admit refuses connections to a service while the cluster does not allow them.
	Admit(service string) error
	// HasPeers reports whether other nodes may serve connections of the same sessions.
	HasPeers() bool
}

// Limits is a *settings.Live.
type Limits interface {
	ConnectionLimits(service string) (maxDuration time.Duration, countUpstream bool)
	IdleRules(service string) (timeout time.Duration, ignored bool)
}

// Observer hears of each end. Its methods must not block.
type Observer interface {
	// Cutting reports why a connection ends whose session goes on. Cut calls it before the client can notice.
	Cutting(c *session.Connection, why error)
	// ConnectionClosed reports a relayed connection that is closed. Ended is the end of its session, or nil.
	ConnectionClosed(c *session.Connection, reason session.Reason, err error, ended *session.End)
	// SessionEnded reports the end of a session when it is verified.
	SessionEnded(Outcome)
	// StatementsCut reports the statements that were running on a connection that Cut has ended.
	StatementsCut(*session.Connection, session.Statements)
	// KilledLocally reports "curfew kill --local" when its note is applied.
	KilledLocally(req api.KillRequest, res api.KillResult, by api.Caller, at time.Time)
}

// Config of a Terminator. All fields are needed, except where they say something else.
type Config struct {
	Table *session.Table
	Clock session.Clock
	Log   *slog.Logger
	State string // the agent's state directory: "curfew kill --local" leaves notes there
	// StateEvents is the result of WatchState. If it is nil, Run looks for notes four times a second.
	StateEvents *os.File

	// Statements lists what may still run. If it is nil, New makes a list in memory.
	Statements *statements.List

	// Kernel is nil with enforcement in user space.
	Kernel *bpf.Tagger
	// Destroy makes the privileged process destroy sockets of a session, and check that they are gone. It returns an outcome for
	// each socket. Nil with enforcement in user space.
	Destroy func(ctx context.Context, number uint64, sockets []session.Socket) ([]bpf.Outcome, error)
	// GateOpen reports whether the gate is known not to work. No outcome then names it as a layer.
	GateOpen func() bool

	Cluster Cluster
	Limits  Limits
	Logins  *logins.Tracker

	// These need the Terminator themselves. Set them before it gets a connection or an end.
	Policy   *authz.Authorizer
	Observer Observer
}

// Terminator ends connections and sessions. Safe for concurrent use.
type Terminator struct {
	Config
	gate       *gate
	timers     deadlineTimers
	idleTimers idleTimers
	localKills localKills
	cuts       cutQueue
	cancelling cancelPhases
	endingAll  atomic.Int32 // calls of ShutAll that are not done: no connection is admitted

	wake chan struct{} // has room for one: a job is queued

	mu        sync.Mutex
	databases []*job          // sessions with database connections, whose cancels and holds can't wait
	queue     []*job          // other sessions with connections, and all second steps
	unused    []*job          // sessions without connections, which wait until queue is empty
	pending   map[uint64]*job // jobs of sessions with connections, by number, until a minute after they are done

	unfinished map[*job]struct{} // jobs with connections, also cuts
}

// New returns a Terminator. Sessions end only while Run is running.
func New(c Config) *Terminator {
	if c.Statements == nil {
		c.Statements = statements.New(statements.Config{Clock: c.Clock, Log: c.Log})
	}
	return &Terminator{
		Config: c, gate: newGate(c.Table, c.Kernel), localKills: newLocalKills(c.State),
		wake: make(chan struct{}, 1), pending: map[uint64]*job{}, unfinished: map[*job]struct{}{},
		timers: deadlineTimers{byConn: map[*session.Connection]*time.Timer{}},
	}
}

// Run carries out ends of sessions, and applies notes of "curfew kill --local", until ctx is done.
func (t *Terminator) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for range workers {
		group.Go(func() error { return t.work(ctx) })
	}
	group.Go(func() error { return t.watchLocalKills(ctx) })
	group.Go(func() error { return t.Statements.Run(ctx) })
	return group.Wait()
}
