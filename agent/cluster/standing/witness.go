// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// This file has the other side of lease.go. A witness keeps what it has granted in memory only.

var askGrant = fanout.Question[renewal, fanout.Nothing]{Kind: fanout.KindGrant, Timeout: minLease}

// renewal asks for a grant.
type renewal struct {
	Terms quorum.LeaseTerms `json:"terms"`
	Own   quorum.Stamp      `json:"own"`   // of the asking node's record
	Yours quorum.Stamp      `json:"yours"` // of the witness's record: a stop that the asking node learns of is then a later one
	// Boot and Sent order the requests.
	Boot uint64          `json:"boot"`
	Sent session.Instant `json:"sent"`

	heard session.Instant
}

// witness has the last renewal of each member.
type witness struct {
	mu   sync.Mutex
	last map[roster.ID]renewal
}

func (k *Keeper) answerGrant(_ context.Context, from roster.ID, r renewal) (none fanout.Nothing, _ error) {
	r.heard = k.cfg.Clock.Boot()
	if r.Yours != k.records.get(k.self).stamp || !k.mayGrant(r.Terms) {
		return none, errors.New("this node can't grant leases until its records and sessions are synced")
	}
	k.witness.mu.Lock()
	defer k.witness.mu.Unlock()
	if last := k.witness.last[from]; last.Boot != r.Boot || last.Sent <= r.Sent {
		k.witness.last[from] = r
	}
	return none, nil
}

// mayGrant reports whether this node can't have lost an order for which it testified under these terms. A new member
// must grant before it has caught up, because it can only catch up with a node that holds its lease.
func (k *Keeper) mayGrant(t quorum.LeaseTerms) bool {
	unnamed := t.Members != nil && !slices.Contains(t.Members, string(k.self))
	return k.isWitness() || unnamed || k.hasJustJoined()
}

// ForgetLease is for a member that is gone, or is back: it may be an earlier release or a backup now.
func (k *Keeper) ForgetLease(id roster.ID) {
	k.witness.mu.Lock()
	defer k.witness.mu.Unlock()
	delete(k.witness.last, id)
}

// IsLeased reports whether a member has asked this node for a grant under its present record.
func (k *Keeper) IsLeased(id roster.ID) bool {
	_, leased := k.leaseOf(id)
	return leased
}

// leaseOf returns the last renewal of a member, if that has terms and belongs to its present record.
func (k *Keeper) leaseOf(id roster.ID) (renewal, bool) {
	present := k.records.get(id).stamp
	k.witness.mu.Lock()
	defer k.witness.mu.Unlock()
	r := k.witness.last[id]
	return r, r.Terms.Members != nil && r.Own == present
}

// testify returns the terms of a member if this node's grant has long run out, and otherwise the zero terms.
func (k *Keeper) testify(id roster.ID) quorum.LeaseTerms {
	now := k.cfg.Clock.Boot()
	r, leased := k.leaseOf(id)
	hasLapsed := leased && r.Terms.HaveLapsed(now.Sub(r.heard))
	if !hasLapsed || k.stopping.Load() || slices.Contains(roster.IDs(k.members.Reachable()), string(id)) {
		return quorum.LeaseTerms{}
	}
	return r.Terms
}
