// SPDX-License-Identifier: Apache-2.0

package tunnelends

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// This file ends connections whose client has lost its end, as after a change of Wi-Fi. Otherwise they would
// keep their locks at the server, and their places, until pause_timeout. It believes the client about its own
// session only, and ends no session.

const (
	// cutTimeout limits the wait for the end of the connections. They end without that wait, too.
	cutTimeout = 2 * time.Second
	// lostAskTimeout limits the wait for the other nodes.
	lostAskTimeout = cutTimeout + time.Second
	// askPause is the least time between two questions to the other nodes for one person.
	askPause = time.Second
)

var askToCut = fanout.Question[question, fanout.Nothing]{Topic: "lost-tunnels", Timeout: lostAskTimeout}

// CutterConfig has what a Cutter needs.
type CutterConfig struct {
	// Connections returns this node's connections of a session, or of the session that has taken over from it.
	Connections func(session.ID) []*session.Connection
	// Cut ends a connection. It returns when that is over, or ctx is done.
	Cut func(ctx context.Context, c *session.Connection, why error)
	// Fanout reaches the other nodes.
	Fanout *fanout.Fanout
}

// Cutter ends lost connections. It is safe for concurrent use.
type Cutter struct {
	cfg    CutterConfig
	asking sync.Map // has each person who must wait for askPause
}

type lostPerson struct{ issuer, subject string }

// question is a client's report as other nodes get it.
type question struct {
	Session session.ID         `json:"session"`
	Tunnels []session.TunnelID `json:"tunnels"`
}

// NewCutter returns a Cutter, and registers its handler.
func NewCutter(cfg CutterConfig) *Cutter {
	c := &Cutter{cfg: cfg}
	askToCut.Handle(cfg.Fanout, c.answer)
	return c
}

// Report ends the connections of a session that its client has named.
func (c *Cutter) Report(ctx context.Context, s session.Session, lost api.LostTunnels) error {
	q := question{Session: s.ID, Tunnels: lost.Tunnels}
	if found := c.cut(ctx, q); found == len(lost.Tunnels) || !lost.AllNodes {
		return nil
	}

	who := lostPerson{s.Identity.Issuer, s.Identity.Subject}
	if _, tooSoon := c.asking.LoadOrStore(who, true); tooSoon {
		return &api.Error{Code: api.CodeTooMany, Message: "you just reported lost tunnels",
			Hint: "try again in a second"}
	}
	time.AfterFunc(askPause, func() { c.asking.Delete(who) })

	askToCut.Tell(ctx, c.cfg.Fanout, c.cfg.Fanout.Members.Others(), q)
	return nil
}

// answer ends the connections that a client has reported to another node.
func (c *Cutter) answer(ctx context.Context, _ roster.ID, q question) (fanout.Nothing, error) {
	q.Tunnels = q.Tunnels[:min(len(q.Tunnels), api.MaxLostTunnels)]
	c.cut(ctx, q)
	return fanout.Nothing{}, nil
}

// cut returns how many of the connections this node had.
func (c *Cutter) cut(ctx context.Context, q question) (found int) {
	ctx, cancel := context.WithTimeout(ctx, cutTimeout)
	defer cancel()

	var cutting sync.WaitGroup
	for _, conn := range c.cfg.Connections(q.Session) {
		if conn.Tunnel == 0 || !slices.Contains(q.Tunnels, conn.Tunnel) {
			continue
		}

		found++
		if !isEnding(conn) {
			cutting.Go(func() { c.cfg.Cut(ctx, conn, session.Refuse(session.ReasonClientLost, nil)) })
		}
	}

	cutting.Wait()
	return found
}

// isEnding reports whether the node itself has begun to end a connection. The client cannot tell that reset from a
// loss, and a cut would replace the true reason.
func isEnding(c *session.Connection) bool {
	if c.Cause() != "" {
		return true
	}

	_, inOldProcess := c.Relay.(session.RemoteRelay) // there, zero only means that no report has come yet
	lastPayload := c.Activity.LastPayload
	return !inOldProcess && lastPayload != nil && lastPayload(session.ClientLeg) == 0
}
