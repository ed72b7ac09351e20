// SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"slices"
	"time"
)

// An order need not wait for a silent member whose lease has run out. Only a member whose services are all strict
// takes one. test/oracles/models/lease.pml shows that each of these rules is needed:
//
//  1. The member stores its terms, and only then sends them to all others, again and again. Each answer is a grant for a
//     time. The member serves only while those in the terms without a grant are no majority.
//  2. An order passes the member over if a majority of those has stored the order, and afterwards testifies that its
//     grant has long run out: see LeaseTerms.HaveLapsed.
//  3. After a grant has run out, the next one counts only when the member has compared its sessions with that node.
//  4. The member keeps old terms until those without the new ones are no majority.

// hangMargin is the time in which the privileged process ends a hung proxy process, and with it all connections.
const hangMargin = 12 * time.Second

// LeaseTerms say on whose grants a member depends. The zero value means on nobody's.
type LeaseTerms struct {
	Members []string      `json:"members,omitempty"`
	Length  time.Duration `json:"length,omitempty"` // of a grant; live connections end after twice that time
}

// NewLeaseTerms returns the terms for a member, or the zero Terms if too many are stopped to pass it over.
func NewLeaseTerms(self string, members, stopped []string, length time.Duration) LeaseTerms {
	if !isMajority(members, self, without(members, stopped)) {
		return LeaseTerms{}
	}
	return LeaseTerms{members, length}
}

// Equal reports whether both have the same members and length.
func (t LeaseTerms) Equal(other LeaseTerms) bool {
	return t.Length == other.Length && slices.Equal(t.Members, other.Members)
}

// HaveLapsed reports whether a witness may testify, after it has granted nothing for some time.
func (t LeaseTerms) HaveLapsed(silence time.Duration) bool {
	drift := t.Length / 100
	return silence >= 2*t.Length+drift+hangMargin
}

// Grant is the answer of another member to the terms.
type Grant struct {
	At    time.Duration // before the request
	Terms LeaseTerms    // that the other node has now
}

// Lease has the terms and the grants of a member.
type Lease struct {
	Self   string
	Bound  []LeaseTerms // as stored: none, the present ones, or the old and the new ones
	Others []string     // the other members of today
	Grants map[string]Grant
}

// Holds reports whether enough grants are younger than some lengths.
func (l Lease) Holds(now, lengths time.Duration) bool {
	return !slices.ContainsFunc(l.Bound, func(t LeaseTerms) bool { return !l.enough(t, now, lengths, nil) })
}

// enough is Holds for one set of terms. With having, only the grants of nodes with those terms count. The grants of all
// members are always enough, so operators can remove those that are lost.
func (l Lease) enough(t LeaseTerms, now, lengths time.Duration, having *LeaseTerms) bool {
	lacks := func(id string) bool {
		g, ok := l.Grants[id]
		hasOtherTerms := having != nil && !g.Terms.Equal(*having)
		return !ok || now-g.At >= lengths*t.Length || hasOtherTerms
	}

	lacking := 0
	for _, id := range t.Members {
		if id != l.Self && lacks(id) {
			lacking++
		}
	}
	return !moreThanHalf(lacking, len(t.Members)) || !slices.ContainsFunc(l.Others, lacks)
}

// Unbroken reports whether a node cannot have testified since its last grant.
func (l Lease) Unbroken(id string, now time.Duration) bool {
	g, ok := l.Grants[id]
	return !slices.ContainsFunc(l.Bound, func(t LeaseTerms) bool { return t.Length > 0 && (!ok || now-g.At >= t.Length) })
}

// Names reports whether all terms name these members.
func (l Lease) Names(ids []string) bool {
	return !slices.ContainsFunc(l.Bound, func(t LeaseTerms) bool { return !slices.Equal(t.Members, ids) })
}

// Next returns Bound after the next step towards the wanted terms, if the member can take one.
func (l Lease) Next(wanted LeaseTerms, now time.Duration) (_ []LeaseTerms, ok bool) {
	switch {
	case len(l.Bound) == 2 && l.Bound[1].Members == nil:
		return nil, l.enough(l.Bound[0], now, 1, &l.Bound[1])
	case len(l.Bound) == 2:
		return l.Bound[1:], l.enough(l.Bound[0], now, 1, &l.Bound[1])
	case len(l.Bound) == 1 && l.Bound[0].Equal(wanted), len(l.Bound) == 0 && wanted.Members == nil:
		return nil, false
	}
	return append(slices.Clone(l.Bound), wanted), l.enough(wanted, now, 1, nil)
}
