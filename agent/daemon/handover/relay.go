// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// ageCheck is the time between two looks at the age of the old processes.
	ageCheck = time.Second
	// stopTimeout is how long an old process has to end its connections itself.
	stopTimeout = 3 * time.Second
)

var errProcessGone = errors.New("the old process that relayed it exited")

// relay is an old process, as the newest one sees it. It may be compromised.
type relay struct {
	owner   *Switch
	link    *link
	pid     int
	version string
	since   session.Instant
	ended   chan struct{} // closed when nothing reads the link any more
	kept    bool          // it was detached, so it goes on; valid after ended

	// asked is the session.Instant of the first order since the process was last heard, or zero.
	asked atomic.Int64

	mu       sync.Mutex
	conns    map[uint64]*standIn
	requests map[uint64]*authz.OpenRequest
	finished bool // the authorizer no longer has the requests
}

// addRelay makes the stand-ins of an old process.
func (s *Switch) addRelay(l *link, m *process) {
	l.maxBody = maxFromRelay
	r := &relay{owner: s, link: l, pid: m.PID, version: m.Version, since: min(m.Since, s.cfg.Clock.Boot()),
		ended: make(chan struct{}), conns: make(map[uint64]*standIn, len(m.Connections)),
		requests: map[uint64]*authz.OpenRequest{}}
	r.tellAccounts()
	for i := range m.Connections {
		if err := r.adopt(&m.Connections[i]); err != nil {
			// Its session has been deleted, so the gate is shut. That must not cost the others their connections.
			s.cfg.Log.Error("couldn't take over a connection from an old process", "pid", m.PID, "error", err)
		}
	}
	for _, open := range m.Requests {
		r.requests[open.ID] = r.openRequest(open)
		s.cfg.Authorizer.AdoptRequestUntil(r.requests[open.ID], open.EngineEnd)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.relays = append(s.relays, r)
}

func (r *relay) openRequest(m request) *authz.OpenRequest {
	return &authz.OpenRequest{Request: m.Request, Key: m.Key, Service: m.Service, Source: m.Source, Upgrade: m.Upgrade,
		End: func() { _ = r.link.tell(kindEndRequest, m.ID) }} // the reader notices the end of the link
}

func (s *Switch) oldProcesses() []*relay {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.relays)
}

// Run serves the old processes, and ends those that are too old. It returns nil when none is left, or ctx is done.
func (s *Switch) Run(ctx context.Context) error {
	for _, r := range s.oldProcesses() {
		go r.serve(ctx)
	}
	for ; len(s.oldProcesses()) > 0; s.stopTooOld() {
		if !wait.For(ctx, ageCheck) {
			return nil
		}
	}
	return nil
}

// Reconfigured applies a new configuration to the old processes. It does so before any later end.
func (s *Switch) Reconfigured() {
	for _, r := range s.oldProcesses() {
		r.tellAccounts()
	}
	s.stopTooOld()
}

func (r *relay) tellAccounts() {
	_ = r.link.tell(kindAccounts, r.owner.proxy.CancelAccounts()) // the reader notices the end of the link
}

// OlderThan returns the connections of the old processes that have reached an age.
func (s *Switch) OlderThan(age time.Duration) (list []*session.Connection) {
	for _, r := range s.oldProcesses() {
		if s.cfg.Clock.Boot().Sub(r.since) < age {
			continue
		}

		r.mu.Lock()
		for _, c := range r.conns {
			list = append(list, c.record)
		}
		r.mu.Unlock()
	}
	return list
}

func (s *Switch) stopTooOld() {
	for _, r := range s.oldProcesses() {
		if age := s.cfg.Clock.Boot().Sub(r.since); age >= s.cfg.Settings.Load().Limits.OldProcessAge {
			s.cfg.Log.Warn("an old proxy process reached limits.old_process_age: closing its connections", "pid", r.pid)
			r.stop()
		}
	}
}

// serve reads the link until it ends or is detached.
func (r *relay) serve(ctx context.Context) {
	defer close(r.ended)
	err := r.link.serve(r.handle)
	r.finishRequests()
	if errors.Is(err, errDetached) {
		if err = r.link.detach(); err == nil {
			r.kept = true
			return
		}
	}
	r.link.close(err)
	s := r.owner
	left := r.standIns()
	if len(left) > 0 {
		s.cfg.Log.Error("lost an old proxy process: closing its connections", "pid", r.pid,
			"connections", len(left), "error", err)
	}
	for _, c := range left { // it may have closed only the link
		s.cfg.Terminator.Cut(ctx, c.record, session.Refuse(session.ReasonRelayError, errProcessGone))
		c.close(session.ReasonRelayError, errProcessGone)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.relays = slices.DeleteFunc(s.relays, func(other *relay) bool { return other == r })
}

func (r *relay) finishRequests() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, open := range r.requests {
		r.owner.cfg.Authorizer.LeaveRequest(open)
	}
	r.finished = true
}

func (r *relay) standIns() []*standIn {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.conns))
}

// stop makes the process end its connections. If it does not, they are destroyed.
func (r *relay) stop() {
	_ = r.link.tell(kindStop, nil) // the reader notices the end of the link
	time.AfterFunc(stopTimeout, func() { r.link.close(errors.New("it didn't stop")) })
}

// detachRelays stops serving the old processes, and returns those that go on. One that hangs in the middle of a message
// loses its connections.
func (s *Switch) detachRelays() []*relay {
	all := s.oldProcesses()
	for _, r := range all {
		r.link.stopReading()
	}
	all = slices.DeleteFunc(all, func(r *relay) bool {
		<-r.ended
		return !r.kept
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.relays = nil
	return all
}

// describe returns a detached process for the next one.
func (r *relay) describe() process {
	p := process{PID: r.pid, Version: r.version, Since: r.since}
	for _, c := range r.standIns() {
		p.Connections = append(p.Connections, c.describe())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, open := range r.requests {
		p.Requests = append(p.Requests, describeOpen(id, open))
	}
	return p
}

// OldProcesses describes the old processes, the oldest first.
func (s *Switch) OldProcesses() (list []api.OldProcess) {
	now, wall := s.cfg.Clock.Boot(), s.cfg.Clock.Wall()
	for _, r := range s.oldProcesses() {
		since := wall.Add(r.since.Sub(now))
		r.mu.Lock()
		list = append(list, api.OldProcess{PID: r.pid, Version: r.version, Since: since,
			Until: since.Add(s.cfg.Settings.Load().Limits.OldProcessAge), Connections: len(r.conns)})
		r.mu.Unlock()
	}
	return list
}

// AwaitOldProcesses waits until the old processes have ended by themselves, or ctx is done. Then it ends the rest.
func (s *Switch) AwaitOldProcesses(ctx context.Context) {
	all := s.oldProcesses()
	for _, r := range all {
		if len(r.standIns()) > 0 {
			select {
			case <-r.ended:
			case <-ctx.Done():
			}
		}
	}
	for _, r := range all {
		r.stop()
	}
	for _, r := range all {
		<-r.ended
	}
}
