// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	// tellTimeout limits how long a refused client may take to get to where it reads the reason.
	tellTimeout = 3 * time.Second
	// lingerTimeout limits how long it may then take to read the reason.
	lingerTimeout = time.Second
)

// fail ends a connection whose relay does not begin. It reports that, sends the reason to the client if the protocol
// allows that, and closes the connection.
func (s *startup) fail(err error) {
	admitted := s.release != nil
	err = s.serveCancelRequest(err, admitted)
	s.mu.Lock()
	if s.cause != nil {
		err = session.Refuse(s.cause.reason, s.cause.err)
	}
	s.mu.Unlock()
	if err != nil && !admitted {
		s.refused(err)
	}
	if s.upstream != nil {
		if s.handler != nil { // any other upstream would take the client's stream for complete
			s.deliverUnlessAborted(s.upstream)
		}
		s.upstream.Close()
	}
	s.deliverUnlessAborted(s.client)
	if s.toClient != nil && s.tell(err) == nil {
		s.setDeadline(time.Now().Add(lingerTimeout))
		linger(s.sock)
	} else if s.toClient != nil && s.handler == nil {
		reset(s.client)
	}
	s.client.Close()
	if admitted && err == nil {
		s.release(session.ReasonClientClosed, nil)
	} else if admitted {
		s.release(session.ReasonOf(err), err)
	}
	s.leave()
}

// refusal describes the refusal or the end of the connection.
func (c *conn) refusal(why error) Refused {
	r := Refused{Source: c.source, Session: c.session, Reason: session.ReasonOf(why), Err: why, Account: c.account}
	r.LoginFailed = c.account != "" && (errors.Is(why, wire.ErrDistrust) ||
		r.Reason == session.ReasonUpstreamLogin && errors.As(why, new(*wire.AccountError)))
	if c.service != nil {
		r.Service = c.service.Name
	}
	return r
}

// refused reports a refusal to the observer.
func (c *conn) refused(err error) {
	r := c.refusal(err)
	r.Decision = c.decision
	if c.sockets == nil { // the connection of a browser outlives the refusal of a request
		r.Tunnel = c.tunnelID
	}
	c.proxy.cfg.Observer.Refused(r)
}

// tell ends the client's stream, with the reason unless that is nil: as a message of its protocol, or as a TLS alert.
func (s *startup) tell(why error) (err error) {
	defer s.recoverTo(&err)
	s.setDeadline(time.Now().Add(tellTimeout))
	a, alerts := s.toClient.leg.(alerter)
	switch {
	case why == nil:
	case s.handler != nil: // Ctrl-C must also work when the service is full
		if err := s.serveCancelRequest(s.handler.Refuse(s.toClient, explain(s.refusal(why))), false); err != nil {
			return err
		}
	case s.service.protocol.refusal != nil && !s.tunnel: // "curfew connect" knows more, and says it itself
		if _, err := s.toClient.Write(s.service.protocol.refusal(explain(s.refusal(why)).String())); err != nil {
			return err
		}
	case alerts:
		return a.alert(alertFor(session.ReasonOf(why), why))
	default:
		return errNeedsReset
	}
	return s.toClient.leg.closeWrite()
}

// linger reads until the peer closes or the deadline passes. Closing a socket with unread input sends a reset, which
// could overtake the last message.
func linger(s *socket) {
	for {
		c, _, err := s.receive(nil)
		if err != nil {
			return
		}
		c.free()
	}
}

// legForRefusal returns a refusal on a port without TLS. It adds a leg, unless that would give a stranger's bytes to
// the handler of a database.
func (c *conn) legForRefusal(refusal error) (leg, error) {
	if c.service.newHandler != nil || refusal == errCheck {
		return nil, refusal
	}
	return &plainLeg{sock: c.sock}, refusal
}
