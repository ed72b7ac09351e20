// SPDX-License-Identifier: Apache-2.0

package quorum

import "cmp"

// An order need not wait for a member that has promised to catch up before it serves again. test/oracles/models/members.pml
// shows that each of these rules is needed:
//
//  1. A member that stops stores its promise, and only then publishes it. The promise lists the members of that moment.
//  2. An order passes the member over if a majority of that list has stored the order, and afterwards still has the
//     promise as the member's latest record. Later joins and removals do not change the list.
//  3. The member returns by giving other nodes a new record, and afterwards comparing sessions with them. It serves when
//     the rest of the list is no majority. So it either learns the order, or the order waits for it.
//
// lease.go has the rules for a silent member.

// MinMembers is the size of the smallest cluster that can pass a member over. One of two is no majority.
const MinMembers = 3

// Stamp orders the records of one member. The zero Stamp stands for no record.
type Stamp struct {
	Version int64  `json:"v"`
	Hash    uint64 `json:"h"` // a restored node can use a version twice
}

// After reports whether s belongs to the later record.
func (s Stamp) After(other Stamp) bool {
	return cmp.Or(cmp.Compare(s.Version, other.Version), cmp.Compare(s.Hash, other.Hash)) > 0
}

// KeepsPromise reports whether a member may serve again after it has compared its sessions with some witnesses.
func KeepsPromise(self string, promise, witnesses []string) bool {
	return !isMajority(promise, self, without(promise, witnesses))
}
