// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// Limits of an old process.
const (
	maxCalls    = 4096    // that are being answered
	maxRequests = 1 << 18 // to web applications
	// rootWindow is how long it may pass on requests of root. Its connections to the control socket time out earlier.
	rootWindow = 3 * time.Minute
)

var errUnknownConnection = errors.New("the connection is not registered")

// handle handles a message of the old process. It handles those that change stand-ins in their order.
func (r *relay) handle(f *frame) error {
	defer r.recoverPanic()
	r.asked.Store(0)
	switch f.kind {
	case kindRegister:
		return with(f, func(m connection) { r.replyNow(f.id, r.register(&m, f)) })
	case kindUpstream:
		return with(f, func(m upstream) { r.replyNow(f.id, r.registerUpstream(m, f)) })
	case kindUpstreamClosed:
		return with(f, func(m upstream) { r.use(m.Connection, func(c *standIn) { c.closeUpstream(m.Socket) }) })
	case kindRelayed:
		return with(f, func(m relayed) { r.use(m.Connection, func(c *standIn) { c.announce(m) }) })
	case kindActivity:
		return with(f, func(list []activity) {
			for _, a := range list {
				r.use(a.ID, func(c *standIn) { c.note(a) })
			}
		})
	case kindClosed:
		return with(f, func(m closed) { r.use(m.Activity.ID, func(c *standIn) { c.closed(m) }) })
	case kindRefused:
		return with(f, func(m refused) {
			m.Err = m.Fault.err()
			r.owner.cfg.Observer.Refused(m.Refused)
		})
	case kindFinishRequest:
		return with(f, r.finishRequest)
	}
	return r.answer(f)
}

// answer begins to answer a call that can take time.
func (r *relay) answer(f *frame) error {
	s, id := r.owner, f.id
	switch f.kind {
	case kindLookUp:
		return later(r, f, func(q lookUp) {
			v, err := s.lookUpHere(q)
			r.reply(id, found{v, faultOf(err)}, err)
		})
	case kindAuthorize:
		return later(r, f, func(q question) {
			name, err := s.cfg.Policy.Authorize(q.Session, q.Service, q.Source)
			r.reply(id, decision{name, faultOf(err)}, err)
		})
	case kindGrants:
		return later(r, f, func(q question) {
			grants, name, err := s.cfg.Accounts.Grants(q.Session, q.Service, q.Source)
			r.reply(id, granted{grants, name, faultOf(err)}, err)
		})
	case kindSpare:
		return later(r, f, func(m spareWanted) { r.lend(id, m) })
	case kindCookie:
		return later(r, f, func(m httpRequest) {
			key, err := s.keyOf(&m)
			r.reply(id, key, err)
		})
	case kindBeginRequest:
		return later(r, f, func(m request) { r.beginRequest(id, m) })
	case kindHTTP:
		return later(r, f, func(m httpRequest) {
			if m.Target == Control && s.cfg.Clock.Boot().Sub(r.since) > rootWindow {
				r.link.finish(id, httpResponse{})
			} else {
				r.link.finish(id, s.answerHTTP(&m, r.link.closed))
			}
		})
	}
	return fmt.Errorf("message %d: %w", f.kind, errors.ErrUnsupported)
}

// later calls answer in a goroutine, with the body of a call.
func later[T any](r *relay, f *frame, answer func(T)) error {
	if !r.link.begin(f.id, maxCalls) {
		return r.link.send(kindAgain, f.id, nil)
	}
	return with(f, func(value T) {
		go func() {
			defer r.recoverPanic()
			answer(value)
		}()
	})
}

// recoverPanic ends the link instead of this process if a message causes a panic. Call it with defer.
func (r *relay) recoverPanic() {
	if why := recover(); why != nil {
		r.link.close(fmt.Errorf("its message caused a panic: %v", why))
	}
}

// reply answers a call from later. If this process is leaving, it leaves refusals to the next one.
func (r *relay) reply(id uint64, value any, refusal error) {
	if refusal != nil && r.owner.leaving.Load() {
		value = nil
	}
	r.link.finish(id, value)
}

func (r *relay) replyNow(id uint64, a registered) {
	if a.Err != nil && r.owner.leaving.Load() {
		_ = r.link.send(kindAgain, id, nil) // the next read fails, too
	} else {
		_ = r.link.send(kindReply, id, a)
	}
}

func (s *Switch) keyOf(m *httpRequest) (session.Key, error) {
	r, err := m.request(context.Background())
	if err != nil {
		return session.Key{}, err
	}
	if key, ok := s.pages.KeyOf(r); ok {
		return key, nil
	}
	return session.Key{}, session.ErrUnknownKey
}

// use calls f with a stand-in, if the process has one with this ID.
func (r *relay) use(id uint64, f func(*standIn)) {
	r.mu.Lock()
	c := r.conns[id]
	r.mu.Unlock()
	if c != nil {
		f(c)
	}
}

// register registers a connection as if it were of this process, with the sockets in a frame.
func (r *relay) register(m *connection, f *frame) registered {
	client, err := socket[*net.TCPConn](f, net.FileConn)
	if err != nil {
		return registered{Err: faultOf(err)}
	}
	defer client.Close() // the old process has its own
	server, err := socket[*net.TCPConn](f, net.FileConn)
	if err != nil {
		return registered{Err: faultOf(err)}
	}
	defer server.Close()
	if !utf8.ValidString(m.Service) { // it is a label of metrics
		err = errors.New("the service name is not valid text")
	}
	r.use(m.ID, func(*standIn) { err = errors.New("the connection is already registered") })
	c := newStandIn(r, m)
	if err == nil {
		c.release, err = r.owner.cfg.Terminator.Register(c.record, client, server)
	}
	if err != nil {
		return registered{Err: faultOf(err)}
	}
	r.add(c)
	return registered{Client: c.record.Client, Upstream: c.record.Upstream, Deadline: c.record.Deadline,
		Both: c.record.Activity.Both}
}

func (r *relay) registerUpstream(m upstream, f *frame) registered {
	server, err := socket[*net.TCPConn](f, net.FileConn)
	if err != nil {
		return registered{Err: faultOf(err)}
	}
	defer server.Close() // the old process has its own
	a := registered{Err: faultOf(errUnknownConnection)}
	r.use(m.Connection, func(c *standIn) {
		release, err := r.owner.cfg.Terminator.RegisterUpstream(c.record, server)
		if a.Err = faultOf(err); err == nil {
			all := c.record.Upstreams()
			a.Upstream = all[len(all)-1]
			c.addUpstream(a.Upstream, release)
		}
	})
	return a
}

func (r *relay) beginRequest(id uint64, m request) {
	authorizer, open := r.owner.cfg.Authorizer, r.openRequest(m)
	err := authorizer.BeginRequest(open)
	r.mu.Lock()
	defer r.mu.Unlock() // the next process gets the request, or the call again
	if err == nil && (len(r.requests) >= maxRequests || r.requests[m.ID] != nil) {
		err = session.Refuse(session.ReasonTooMany, errors.New("requests from an old process"))
	}
	if err != nil || r.finished {
		authorizer.FinishRequest(open)
	} else {
		r.requests[m.ID] = open
	}
	if !r.finished {
		r.reply(id, decision{Err: faultOf(err)}, err)
	}
}

func (r *relay) finishRequest(id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if open := r.requests[id]; open != nil {
		r.owner.cfg.Authorizer.FinishRequest(open)
		delete(r.requests, id)
	}
}

// cancelTimeout limits the wait for an old process that forwards a client's cancel request.
const cancelTimeout = 15 * time.Second

func (r *relay) forwardCancel(name proxy.CancelName) error {
	ctx, cancel := context.WithTimeout(context.Background(), cancelTimeout)
	defer cancel()
	var a decision
	if err := r.link.call(ctx, kindCancel, name, &a); err != nil {
		return fmt.Errorf("ask the old process %d: %w", r.pid, err)
	}
	return a.Err.err()
}
