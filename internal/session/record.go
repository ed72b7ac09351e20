// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// Origin identifies a clock: CLOCK_BOOTTIME during one boot of one node. Nodes exchange the times of a session as
// readings of the clock of the node that created it. So a time means the same on every node, and wall clocks do not
// matter.
type Origin struct {
	Node string // its ID in the cluster; empty without a cluster
	Boot uint64 // a random number for each boot
}

// OriginTime is a reading of an Origin's clock, in nanoseconds. Zero means "none".
type OriginTime int64

// Timebase converts between the clock of this host and those of other hosts. It is safe for concurrent use, answers
// at once, and holds no lock while it calls a Table.
type Timebase interface {
	// Self returns the clock of this host.
	Self() Origin
	// Local returns the reading of this host's clock when o's clock reads t. It returns false if the clocks were never compared,
	// not even through other nodes. The time from the result to now includes the pauses of both hosts.
	Local(o Origin, t OriginTime) (Instant, bool)
	// Remote is the inverse of Local, for the time since the last pause.
	Remote(o Origin, t Instant) (OriginTime, bool)
}

// Record is what all nodes of a cluster know about a session. Records of the same session merge: see Merge.
//
//	id, key, identity, ...   never change
//	deadline                 the earlier one wins
//	active                   the later one wins
//	identity, validated      the later validation wins; issuer and subject never change
//	revoked                  once set, it stays
//
// A Record without a key is a tombstone: the node learned of the end of a session before it learned of the session.
type Record struct {
	ID ID

	// These fields never change. A tombstone has only Origin and Supersedes.
	Key      Key
	Identity Identity
	Facts
	Created     time.Time // by the wall clock of Origin's node: for people
	IdleTimeout time.Duration
	Origin      Origin
	Born        OriginTime

	// Validated is when the provider last confirmed the user; zero: never. Then all of Identity but Issuer and Subject can change.
	Validated OriginTime

	Deadline OriginTime
	Active   OriginTime // the latest published activity; zero: none since Born
	Revoked  *End       // nil if the session lives, or has ended only because of its deadline
}

// Cutoff ends all sessions that began before an instant: those of a user, of everybody, or those that belong to a
// session at the provider. It also ends matching sessions that this node learns of later. Two cutoffs with the same
// scope and Origin merge. Locks, and the marks that ends leave, are cutoffs too: see cutoffcodec.go.
type Cutoff struct {
	Issuer, Subject string // both empty: all users; only Issuer empty: all who have Subject as a name
	SID             string // a session at Issuer, instead of Subject; or UnnamedSID, with Subject
	Origin          Origin // the clock of Before
	Before          OriginTime
	Keep            time.Duration // from Before until the cutoff is deleted; zero: MaxLifetime
	End             End           // the end of its sessions
	// Fresh, if it is not zero, also ends sessions that began after Before, if the user authenticated before Fresh. It is in seconds
	// since 1970. See Session.stale.
	Fresh int64 `json:",omitzero"`
	// Learned is when this host learned of the cutoff. Only Table and Store use it.
	Learned Instant `json:"-"`
}

// UnnamedSID, as the SID of a cutoff, applies to the sessions of a subject for which the provider reported no session
// of its own. No provider uses it, because it is not printable.
const UnnamedSID = "\x01"

// Summary has the hash of a session's record. Two nodes compare their hashes to find records that differ.
type Summary struct {
	ID   ID
	Hash uint64
}
