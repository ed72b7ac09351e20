// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/internal/quorum"
	"github.com/curfew-proxy/curfew/agent/session"
)

// This file has the other side of lease.go. A witness keeps what it has granted in memory only.

// renewal is the body of askGrant.
type renewal struct {
	Terms quorum.Terms `json:"terms"`
	Own   quorum.Stamp `json:"own"`   // of the asking node's record
	Yours quorum.Stamp `json:"yours"` // of the witness's record: a stop that the asking node learns of is then a later one
	// Boot and Sent order the requests.
	Boot uint64          `json:"boot"`
	Sent session.Instant `json:"sent"`

	heard session.Instant
}

// witness has the last renewal of each member.
type witness struct {
	mu   sync.Mutex
	last map[string]renewal
}

// answerGrant answers askGrant.
func (n *Node) answerGrant(from string, body []byte) error {
	r := renewal{heard: n.cfg.Clock.Boot()}
	if err := json.Unmarshal(body, &r); err != nil {
		return fmt.Errorf("request for a grant: %w", err)
	}
	newcomer := r.Terms.Members != nil && !slices.Contains(r.Terms.Members, n.self()) // it waits for terms that name it
	if r.Yours != n.records.get(n.self()).stamp || !n.isWitness() && !newcomer {
		return errors.New("this node grants nothing before the records and sessions are compared")
	}
	n.witness.mu.Lock()
	defer n.witness.mu.Unlock()
	if last := n.witness.last[from]; last.Boot != r.Boot || last.Sent <= r.Sent {
		n.witness.last[from] = r
	}
	return nil
}

// forget is for a member that is gone, or is back: it may be an earlier release or a backup now.
func (w *witness) forget(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.last, id)
}

// leaseOf returns the last renewal of a member, if that has terms and belongs to its present record.
func (n *Node) leaseOf(id string) (renewal, bool) {
	present := n.records.get(id).stamp
	n.witness.mu.Lock()
	defer n.witness.mu.Unlock()
	r := n.witness.last[id]
	return r, r.Terms.Members != nil && r.Own == present
}

// testify returns the terms of a member if this node's grant has long run out, and otherwise the zero terms.
func (n *Node) testify(id string) quorum.Terms {
	now := n.cfg.Clock.Boot()
	r, leased := n.leaseOf(id)
	if !leased || !r.Terms.HaveLapsed(now.Sub(r.heard)) || n.stopping.Load() || slices.Contains(n.Reachable(), id) {
		return quorum.Terms{}
	}
	return r.Terms
}
