// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/proxy"
)

// standInAfter is how long a connector may take to answer while a stand-in waits.
const standInAfter = 2 * time.Second

// Dial implements proxy.Connectors. No payload precedes the answer, so a failed request can be repeated.
func (h *Hub) Dial(ctx context.Context, d proxy.ConnectorDial) (net.Conn, proxy.ConnectorRoute, error) {
	failed := map[string]bool{}
	wants := func(instance string) bool { return !failed[instance] && cmp.Or(d.Route.Instance, instance) == instance }
	isCancel := d.Route.Instance != "" // the member may be stopping, so that no callback could reach it
	for {
		s, callback, err := h.take(ctx, d.Connector, waiter{wants: wants, urgent: isCancel, mayCallBack: !isCancel})
		if errors.Is(err, errRetired) {
			s, err = h.agent.Borrow(ctx, d.Connector, d.Route.Instance)
		}
		if err != nil {
			return nil, d.Route, refusal(d.Connector, err)
		}
		hasStandIn := h.hasSpare(d.Connector, func(other *spare) bool {
			return other.instance != s.Instance && wants(other.instance) && !other.probes.isOpen()
		})
		conn, answer, err := h.open(ctx, s.Conn, callback, d, hasStandIn)
		if conn != nil {
			login := h.loginOf(d, s.Instance, answer)
			return conn, proxy.ConnectorRoute{Instance: s.Instance, Server: answer.Server, Login: login}, nil
		}
		switch {
		case err == nil && !hasStandIn && answer.Refused:
			return nil, d.Route, fmt.Errorf("connector %s: %s: %w", d.Connector, d.Upstream, syscall.ECONNREFUSED)
		case err == nil && !hasStandIn:
			return nil, d.Route, fmt.Errorf("connector %s: %.200q", d.Connector, answer.Error)
		case err == nil:
			failed[s.Instance] = true
		case errors.Is(err, context.DeadlineExceeded):
			failed[s.Instance] = true
			h.suspect(d.Connector, func(other *spare) bool { return other.instance == s.Instance })
		}
		if ctx.Err() != nil {
			return nil, d.Route, refusal(d.Connector, errors.New("no response"))
		}
	}
}

// Away implements proxy.Connectors. After Retire, only a dial can tell.
func (h *Hub) Away(name string, route proxy.ConnectorRoute) bool {
	return !h.isRetired() && !h.hasSpare(name, func(s *spare) bool { return s.instance == route.Instance })
}

func refusal(name string, err error) error {
	return session.Refuse(session.ReasonConnectorAway, fmt.Errorf("connector %s: %w", name, err))
}

// open asks a connector for an upstream, on a spare or by a callback. It returns a connection only if the upstream was
// reached. Ctx must have a deadline.
func (h *Hub) open(ctx context.Context, conn net.Conn, c *callback, d proxy.ConnectorDial,
	hasStandIn bool) (_ net.Conn, a dialout.Answer, err error) {
	until, _ := ctx.Deadline()
	timeout := time.Until(until)
	if hasStandIn {
		timeout = min(timeout/2, standInAfter)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	// The connector gives up first, so that a silent upstream does not look like a silent connector.
	r := dialout.Request{Action: dialout.ActionOpen, Upstream: d.Upstream, Server: d.Route.Server,
		Timeout: timeout * 4 / 5, Pause: d.Pause, Database: d.Database, Passthrough: d.Passthrough,
		AwaitsClose: !d.Database, Login: h.labelOf(d), SpareShared: d.SpareShared}
	if c != nil {
		if conn, err = h.callBack(ctx, c, r); err != nil {
			return nil, a, err
		}
	}

	stop := context.AfterFunc(ctx, func() { conn.Close() })
	if c == nil {
		err = dialout.Send(conn, r)
	}
	if err == nil {
		err = dialout.Receive(conn, dialout.MaxFromConnector, &a)
	}
	if !stop() {
		err = ctx.Err()
	}

	if err != nil || a.Error != "" {
		conn.Close()
		return nil, a, err
	}
	return conn, a, nil
}

// Lend returns a spare for an old process, which has no listeners but still cancels statements. The state of TLS cannot
// move, so the connector begins a new handshake on the socket. An empty instance stands for any.
func (h *Hub) Lend(ctx context.Context, name, instance string) (Spare, error) {
	wants := func(other string) bool { return cmp.Or(instance, other) == other }
	s, _, err := h.take(ctx, name, waiter{wants: wants, urgent: instance != ""})
	if err != nil {
		return s, err
	}
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := dialout.Send(s, dialout.Request{Action: dialout.ActionHandshake}); err != nil {
		s.Close()
		return Spare{}, err
	}
	return s, nil
}
