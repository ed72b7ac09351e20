// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
)

// FirstConnectionID returns where an agent begins to count its connections. It is random, so that an ID from another
// node, or from before a restart, names no stranger's connection.
func FirstConnectionID() uint64 {
	const least = 1_000_000_000
	return least + rand.Uint64N(8*least)
}

// killConnection ends one connection on any node. Its session goes on.
func (r *run) killConnection(ctx context.Context) Result {
	req := r.Params
	inCluster := len(r.Members.AllNodes(nil)) > 1

	node, a, unsure := r.findConnection(ctx)
	r.result = api.KillResult{Verified: true, StatementsChecked: true}
	if a.Cut != nil {
		r.result = *a.Cut
	}
	r.result.DryRun = req.DryRun
	r.result.Nodes = unsure
	r.result.Took = api.Seconds(r.Clock.Boot().Sub(r.began))

	// The figures of the result are about the connection, wherever it was.
	r.result.StatementsCancelled += a.Cancelled
	r.result.StatementsMayRun = a.MayRun
	r.describeRunning(node.Name, a)
	if req.DryRun {
		r.addScope()
		return Result{KillResult: r.result}
	}

	if a.found() && inCluster {
		r.result.Nodes = []api.KilledNode{r.result.AsNode(node.Name)}
		r.result.Nodes[0].ID = string(node.ID)
	}
	return r.conclude(nil)
}

// findConnection returns the answer of the node that has the connection or its statements. If there is none, it
// returns the nodes that could not be asked.
func (r *run) findConnection(ctx context.Context) (owner roster.Member, found answer, unsure []api.KilledNode) {
	members := r.Fanout.Members.Named(r.Params.Node)
	if hasMember(members, r.self.ID) {
		if a := r.answer(ctx, r.question()); a.found() {
			return r.self, r.awaitCancels(ctx, r.self, r.question(), a), nil
		}
	}
	members = slices.DeleteFunc(members, func(m roster.Member) bool { return m.ID == r.self.ID })

	for reply := range r.ask(ctx, members, r.question()) {
		switch {
		case reply.Answer.found():
			return reply.Member, r.awaitCancels(ctx, reply.Member, r.question(), reply.Answer), nil
		case reply.Err != nil && !reply.Stopped():
			unsure = append(unsure, inState(reply.Member, api.KillSilent))
		}
	}

	stopped := answers{}
	r.answerForStopped(r.question(), stopped)
	for _, a := range stopped {
		if a.found() && hasMember(members, a.from.ID) {
			return a.from, a, nil
		}
	}

	slices.SortFunc(unsure, func(a, b api.KilledNode) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return roster.Member{}, answer{}, unsure
}

// cutConnection ends the connection of a request, and waits for the proof. It returns nil if this node does not have it.
func (x *Executor) cutConnection(ctx context.Context, req api.KillRequest) *api.KillResult {
	s, c := x.connection(req.Connection)
	if c == nil {
		return nil
	}
	described := x.describeKilled(s, c, api.OutcomeMatched)
	if req.DryRun {
		return &api.KillResult{Connections: []api.KilledConnection{described}}
	}

	why := session.Refuse(session.ReasonConnectionKilled, nil)
	if req.Reason != "" {
		why.Err = errors.New(req.Reason)
	}

	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	out, err := x.Terminator.CutAndProve(ctx, c, why)
	out.Ending.Session = s

	result := &api.KillResult{Verified: true, StatementsChecked: true}
	x.addCut(result, &out, err)
	return result
}

// addCut adds the results of terminator.Terminator.CutAndProve.
func (x *Executor) addCut(result *api.KillResult, out *terminator.Outcome, err error) {
	x.add(result, out)
	if err := errors.Join(err, out.Err); err != nil {
		result.Verified = false
		result.Failure = "could not verify that the connection was closed: " + firstLine(err)
	}
}

func (x *Executor) connection(id uint64) (session.Session, *session.Connection) {
	entries, _ := x.Table.List(session.List{Ended: true, InUse: true})
	for _, e := range entries {
		for _, c := range e.Conns {
			if c.ID == id {
				return e.Session, c
			}
		}
	}
	return session.Session{}, nil
}

// DescribeConnection describes a connection of a session.
func DescribeConnection(clock session.Clock, s session.Session, c *session.Connection) api.ConnectionInfo {
	client, upstream := c.Sockets()
	return api.ConnectionInfo{
		ID: c.ID, Session: c.Session(), Subject: s.Identity.Subject, Service: c.Service, Source: c.Source,
		Client: client, Upstream: upstream,
		BytesFromClient: c.Activity.BytesFromClient.Load(), BytesFromUpstream: c.Activity.BytesFromUpstream.Load(),
		Opened: c.Opened, LastActive: lastActive(clock, c), User: s.Identity.Label(), Issuer: s.Identity.Issuer,
	}
}

func lastActive(clock session.Clock, c *session.Connection) time.Time {
	last := c.Activity.LastUse() // the sockets of a killed connection are gone
	if c.Activity.LastPayload != nil {
		last = max(last, c.Activity.LastPayload(session.ClientLeg), c.Activity.LastPayload(session.UpstreamLeg))
	}
	if last == 0 {
		return c.Opened
	}
	return clock.Wall().Add(-clock.Boot().Sub(last))
}
