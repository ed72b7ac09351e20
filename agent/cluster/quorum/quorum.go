// SPDX-License-Identifier: Apache-2.0

// Package quorum decides which nodes must confirm a termination request, and when a skipped node can resume serving. It
// works on plain values and never touches the network, disk, or clock; package cluster and its subpackages do the
// sending and storing.
//
// Nodes are identified by ID. Instants are durations since this host booted.
package quorum

import "slices"

// View is what the node that takes an order knows.
type View struct {
	Self    string
	Witness bool     // see SyncStatus
	Running []string // this node, and the members that are not known to be down
	Known   []string // the nodes that the order has counted, and removed ones; only Passes reads it
}

// Member is what that node knows of another one.
type Member struct {
	ID       string
	Stamp    Stamp      // of its latest record
	Passable bool       // it has served nobody since its promise
	Promise  []string   // the members at its stop
	Lapsed   LeaseTerms // its terms, if this node's grant has long run out
}

// Reply is what a member says about the missing ones, after it has stored the order.
type Reply struct {
	Witness bool
	Stamps  map[string]Stamp
	Lapsed  map[string]LeaseTerms
}

// voters returns the members of which a majority can pass m over.
func (m Member) voters() []string {
	if m.Passable {
		return m.Promise
	}
	return m.Lapsed.Members
}

func (r Reply) agreesAbout(m Member) bool {
	if m.Passable {
		return r.Stamps[m.ID] == m.Stamp
	}
	return r.Lapsed[m.ID].Equal(m.Lapsed)
}

// WouldPass reports whether orders pass a member over, as long as all running ones answer.
func (v View) WouldPass(m Member) bool {
	return !slices.Contains(v.Running, m.ID) && isMajority(m.voters(), m.ID, v.Running)
}

// Passes reports whether an order is final without a member that has not stored it. Replies are by ID.
func (v View) Passes(m Member, replies map[string]Reply) bool {
	if len(without(m.voters(), v.Known)) > 0 {
		return false // the order has missed a member
	}

	var agreeing []string
	if v.Witness {
		agreeing = append(agreeing, v.Self)
	}
	for id, reply := range replies {
		if reply.Witness && reply.agreesAbout(m) {
			agreeing = append(agreeing, id)
		}
	}
	return isMajority(m.voters(), m.ID, agreeing)
}

// Covers reports whether an order finds all sessions of a member that it passes over. A stopped member has handed its
// sessions on. One whose lease has lapsed may have some that no other node knows, and only a cutoff finds those.
func Covers(lapsed, hasCutoff bool) bool { return !lapsed || hasCutoff }

// AwaitsReview reports whether a review of a user's sessions is incomplete without a member that is stopped or
// silent. Silent means that it was asked in vain. Only the node of a sign-in can ask the provider.
func (v View) AwaitsReview(m Member, silent, signedInThere bool) bool {
	isExcused := m.Passable && v.WouldPass(m)
	return signedInThere || (silent && !isExcused)
}

// isMajority reports whether some nodes are a majority of a list of members. The list's author never counts.
func isMajority(members []string, author string, some []string) bool {
	count := 0
	for _, id := range members {
		if id != author && slices.Contains(some, id) {
			count++
		}
	}
	return moreThanHalf(count, len(members))
}

func moreThanHalf(count, total int) bool { return 2*count > total }

func without(ids, excluded []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(excluded, id) })
}

// IsShort reports whether too few nodes are running for strict services, even if all the others stopped cleanly. That
// is never so in a cluster of one or two.
func IsShort(running, total int) bool { return total >= MinMembers && !moreThanHalf(running, total) }
