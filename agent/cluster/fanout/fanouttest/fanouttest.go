// SPDX-License-Identifier: Apache-2.0

// Package fanouttest connects the fanouts of several nodes in memory, for tests that don't need a cluster.Node.
package fanouttest

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Cluster has members that all know each other, and agree on their states. The zero value has none. It is safe for
// concurrent use.
type Cluster struct {
	// Removals, if set before the first Add, is shared by all members.
	Removals roster.Removals

	roundTrip atomic.Int64 // a time.Duration

	mu    sync.Mutex
	nodes map[roster.ID]*node
}

type node struct {
	fanout  *fanout.Fanout
	member  gossip.Member
	err     error
	heardOf map[string]gossip.Member // members that only this one knows
}

// Add adds a running member, or replaces one. It is too old for each question until it has a handler.
func (c *Cluster) Add(id roster.ID, name string) *fanout.Fanout {
	members := roster.New(roster.Config{Self: id, Name: name, Removals: c.Removals})
	f := fanout.New(members, slog.New(slog.DiscardHandler))
	members.Attach(link{c, id})
	f.Connect(link{c, id})

	meta, _ := json.Marshal(roster.Meta{Locks: true, Name: name}) // never fails
	c.mu.Lock()
	if c.nodes == nil {
		c.nodes = map[roster.ID]*node{}
	}
	var err error
	if earlier := c.nodes[id]; earlier != nil {
		err = earlier.err
	}
	c.nodes[id] = &node{err: err, fanout: f, heardOf: map[string]gossip.Member{},
		member: gossip.Member{Name: string(id), State: gossip.Alive, Meta: meta}}
	all := slices.Collect(maps.Values(c.nodes))
	c.mu.Unlock()

	for _, n := range all {
		n.fanout.Members.LearnNames()
	}
	return f
}

// SetState changes what all members know of one.
func (c *Cluster) SetState(id roster.ID, state roster.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[id].member.State = gossip.State(state)
	c.nodes[id].member.Since = time.Now()
}

// SetError makes all requests to a member fail, without a change of its state, and also after Add has replaced it.
// Nil ends that.
func (c *Cluster) SetError(id roster.ID, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[id].err = err
}

// SetRoundTrip makes each request take some time, and fail if its context ends before that.
func (c *Cluster) SetRoundTrip(d time.Duration) { c.roundTrip.Store(int64(d)) }

// link is the roster.Gossip and the fanout.Network of one member.
type link struct {
	*Cluster
	self roster.ID
}

func (l link) Members() (list []gossip.Member) {
	l.mu.Lock()
	defer l.mu.Unlock()

	list = slices.Collect(maps.Values(l.nodes[l.self].heardOf))
	for _, n := range l.nodes {
		list = append(list, n.member)
	}
	slices.SortFunc(list, func(a, b gossip.Member) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func (l link) Introduce(p mesh.Peer, stopped bool) {
	member := gossip.Member{Name: p.Name, Addr: p.Addr, State: gossip.Dead}
	if stopped {
		member.State = gossip.Left
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nodes[roster.ID(p.Name)] == nil {
		l.nodes[l.self].heardOf[p.Name] = member
	}
}

// Forget takes a member off the lists of all.
func (l link) Forget(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.nodes, roster.ID(id))
	delete(l.nodes[l.self].heardOf, id)
}

func (l link) Ask(ctx context.Context, id string, request []byte) ([]byte, error) {
	if roundTrip := time.Duration(l.roundTrip.Load()); roundTrip > 0 {
		if !wait.For(ctx, roundTrip) {
			return nil, ctx.Err()
		}
	}

	to, err := l.reach(roster.ID(id))
	if err != nil {
		return nil, err
	}

	answer, err := to.Serve(ctx, string(l.self), request)
	if err == nil && max(len(request), len(answer)) > fanout.MaxAnswer {
		err = errors.New("too long")
	}
	if err != nil {
		return nil, &gossip.RefusedError{Text: err.Error()}
	}
	return answer, nil
}

func (l link) reach(id roster.ID) (*fanout.Fanout, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	n := l.nodes[id]
	if n == nil || n.member.State == gossip.Dead || n.member.State == gossip.Left {
		return nil, errors.New("no route to the node")
	}
	return n.fanout, n.err
}
