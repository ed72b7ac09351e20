// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// Each Welcome lists the members. One member may be stolen, so its word alone takes no other from the connector: that
// needs a removal with the root's signature, or a long silence. It can give wrong addresses for a member that is down. So
// the connector also asks at the addresses of its token, now and then.

const (
	unlistedPatience = 24 * time.Hour
	checkEvery       = 10 * time.Minute // on average
	maxDistrusted    = 1000
)

// findMembers dials the stored members. While none of them answers, it asks at all known addresses for others.
func (c *connector) findMembers() {
	c.learn(dialout.Welcome{Members: c.identity.now.Load().Members}, "")
	for backoff := time.Duration(0); pause(c.ctx, 2*backoff); backoff = longer(backoff) {
		if c.isConnected() {
			continue
		}
		w, _, err := c.ask(c.identity.now.Load(), dialout.Hello{})
		c.learn(w, "")
		if err == nil && len(w.Members) == 0 {
			err = errors.New("no node has a service that uses connectors")
		}
		if err != nil {
			c.warn("not connected", err)
		}
	}
}

// checkMembers asks at the addresses of the token, until the connector stops.
func (c *connector) checkMembers() {
	for pause(c.ctx, 2*checkEvery) {
		s := c.identity.now.Load()
		w, _, _ := c.askAt(s.Addresses, s, dialout.Hello{}) // findMembers reports failures
		c.learn(w, "")
	}
}

func (c *connector) isConnected() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(c.members)), func(m *member) bool { return m.up.Load() })
}

func (s *state) isRemovedBy(removals []pki.Removal) bool {
	return slices.ContainsFunc(removals, func(r pki.Removal) bool {
		return s.claims.RemovedBy(r) && r.Verify(s.root) == nil
	})
}

// learn applies the removals and the members in a Welcome, and stores them. From is the ID of its author, or "".
func (c *connector) learn(w dialout.Welcome, from string) {
	if c.identity.now.Load().isRemovedBy(w.Removals) {
		c.fail(errRemoved)
		return
	}
	err := c.identity.change(func(s *state) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, r := range w.Removals {
			if c.members[r.Node] != nil && r.Verify(s.root) == nil {
				c.dropLocked(r.Node)
				s.Distrusted = slices.Concat(s.Distrusted[max(0, len(s.Distrusted)+1-maxDistrusted):], []string{r.Node})
			}
		}
		if len(w.Members) > 0 {
			c.followLocked(w.Members, s.Distrusted, from)
		}
		s.Members = nil
		for _, id := range slices.Sorted(maps.Keys(c.members)) {
			s.Members = append(s.Members, *c.members[id].listed.Load())
		}
	})
	if err != nil {
		c.warn("couldn't save the list of nodes", err)
	}
}

// followLocked begins to dial new members, and gives up those that are neither listed nor reached.
func (c *connector) followLocked(list []dialout.Member, distrusted []string, from string) {
	for id, m := range c.members {
		listed := slices.ContainsFunc(list, func(l dialout.Member) bool { return l.ID == id })
		if m.up.Load() {
			m.seen = time.Now()
		} else if !listed && m.relays.Load() == 0 && time.Since(m.seen) > unlistedPatience {
			c.dropLocked(id)
		}
	}
	for _, l := range list {
		switch m := c.members[l.ID]; {
		case m != nil && m.up.Load() && l.ID != from: // a member that answers speaks for itself
		case m != nil:
			m.listed.Store(&l)
		case pki.IsID(l.ID) && !slices.Contains(distrusted, l.ID) && len(c.members) < dialout.MaxMembers:
			c.addLocked(l)
		}
	}
}

func (c *connector) addLocked(l dialout.Member) {
	m := &member{connector: c, extras: make(chan struct{}, maxExtras), retrying: make(chan struct{}, 1)}
	m.listed.Store(&l)
	if slices.Contains(c.identity.now.Load().Members, l) { // from before a restart
		m.seen = time.Now()
	}
	m.ctx, m.stop = context.WithCancel(c.ctx)
	c.members[l.ID] = m
	for range dialout.Spares {
		c.work.Go(m.keepSpare)
	}
}

// dropLocked ends all connections of a member.
func (c *connector) dropLocked(id string) {
	c.members[id].stop()
	delete(c.members, id)
}
