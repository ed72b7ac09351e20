// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"time"
)

// conflicted is the end of a session of which two nodes have contradictory records. This is a fault or an attack. It
// wins over every other end, so that all nodes agree.
var conflicted = End{Reason: ReasonConflict, By: "merge"}

// Merge merges two records of the same session. It is commutative, associative and idempotent, so the order and the
// number of messages do not matter. A deadline never moves to a later time, and an end never goes away.
//
// If two ends or two sets of fields differ, Merge prefers one of them by a fixed order, which is the same on every
// node.
func Merge(a, b Record) Record {
	if a.ID != b.ID {
		panic("merge of two sessions") // a fault of the caller; no input from outside can cause it
	}
	out, conflict := mergeImmutable(a, b)
	out.Deadline = earlierTime(a.Deadline, b.Deadline)
	out.Active = max(a.Active, b.Active)
	out.Revoked = firstEnd(a.Revoked, b.Revoked)
	if conflict {
		out.Revoked = firstEnd(out.Revoked, &conflicted)
	}
	return out
}

// Tombstone reports whether r has only the end of a session that is otherwise unknown.
func (r *Record) Tombstone() bool { return r.Key.IsZero() }

// mergeImmutable merges the fields that never change, and reports whether the records contradict each other.
func mergeImmutable(a, b Record) (out Record, conflict bool) {
	if a.Tombstone() != b.Tombstone() { // of these fields a tombstone has only the origin
		if a.Tombstone() {
			a, b = b, a
		}
		return a, b.Origin != a.Origin
	}
	supersedes := a.Supersedes
	if bytes.Compare(b.Supersedes[:], supersedes[:]) > 0 {
		supersedes = b.Supersedes
	}
	if a.Tombstone() { // one of them may lack the field
		a.Supersedes, b.Supersedes = supersedes, supersedes
	}
	c := bytes.Compare(a.immutable(), b.immutable())
	if c > 0 {
		a, b = b, a
	}
	d := cmp.Or(cmp.Compare(a.Validated, b.Validated), bytes.Compare(a.description(), b.description()))
	conflict = c != 0 || d != 0 && a.Validated == b.Validated
	if d < 0 || d == 0 && a.userNames() < b.userNames() {
		user := a.Identity
		a.Identity, a.Validated = b.Identity, b.Validated
		a.Identity.Issuer, a.Identity.Subject = user.Issuer, user.Subject
	}
	a.Authenticated = max(cmp.Or(a.Authenticated, b.Authenticated), cmp.Or(b.Authenticated, a.Authenticated))
	a.Creator = cmp.Or(a.Creator, b.Creator)
	a.Applications = sortedUnion(a.Applications, b.Applications)
	return a, conflict
}

// userNames returns the claims that older nodes drop. They are not part of the description and of the hash, so that
// all nodes agree on those.
func (r *Record) userNames() string {
	names := r.Identity.UserName + "\x00" + r.Identity.UPN

	// The greatest text wins. A node may doubt an address only because an older node has dropped the provider's word.
	if r.Identity.EmailUnverified {
		names += "\x003"
	}
	if r.Identity.EmailVouched {
		names += "\x002"
	}
	if r.Identity.EmailDoubted {
		names += "\x001"
	}
	return names
}

// description returns a canonical encoding of the claims, which can change.
func (r *Record) description() []byte { return r.appendDescription(nil) }

func (r *Record) appendDescription(b []byte) []byte {
	i := &r.Identity
	b = appendFields(b, i.Name, i.Email, i.ACR)
	b = appendFields(b, i.Groups...)
	b = appendFields(b, i.AMR...)
	return binary.BigEndian.AppendUint64(b, uint64(unixNano(i.AuthTime)))
}

func appendFields(b []byte, list ...string) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, s := range list {
		b = binary.AppendUvarint(b, uint64(len(s)))
		b = append(b, s...)
	}
	return b
}

// immutable returns a canonical encoding of the fields that never change.
func (r *Record) immutable() []byte {
	b := appendFields(nil, r.Origin.Node, r.Identity.Issuer, r.Identity.Subject, r.Method, r.SID)
	b = binary.BigEndian.AppendUint64(b, r.Origin.Boot)
	b = append(b, r.Key[:]...)
	b = append(b, r.Credential[:]...)
	b = append(b, r.Supersedes[:]...)
	b = binary.BigEndian.AppendUint32(b, r.Generation)
	for _, t := range []int64{unixNano(r.Created), int64(r.IdleTimeout), int64(r.Born)} {
		b = binary.BigEndian.AppendUint64(b, uint64(t))
	}
	for _, a := range r.BindAddrs {
		b = appendFields(b, a.String())
	}
	return b
}

// earlierTime returns the earlier of two times. Zero means none.
func earlierTime(a, b OriginTime) OriginTime {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

func firstEnd(a, b *End) *End {
	switch {
	case a == nil:
		return b
	case b == nil || compareEnds(a, b) <= 0:
		return a
	}
	return b
}

// compareEnds orders ends: a conflict comes first, then the earlier end.
func compareEnds(a, b *End) int {
	if conflict := a.Reason == ReasonConflict; conflict != (b.Reason == ReasonConflict) {
		if conflict {
			return -1
		}
		return 1
	}
	return cmp.Or(cmp.Compare(unixNano(a.At), unixNano(b.At)),
		cmp.Compare(a.Reason, b.Reason), cmp.Compare(a.By, b.By), cmp.Compare(a.Message, b.Message))
}

// unixNano returns t in nanoseconds since 1970, or zero for the zero Time.
func unixNano(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// hash returns a hash of the fields that can change. It is never zero.
func (r *Record) hash() uint64 {
	h := fnv.New64a()
	b := make([]byte, 0, 512) // on the stack
	b = append(b, r.ID[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(r.Deadline))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Active))
	if !r.Tombstone() {
		b = binary.BigEndian.AppendUint64(r.appendDescription(b), uint64(r.Validated))
	}
	if e := r.Revoked; e != nil {
		b = binary.BigEndian.AppendUint64(b, uint64(unixNano(e.At)))
		b = append(append(b, e.Reason...), e.By...)
		b = append(b, e.Message...)
	}
	if r.Tombstone() {
		b = append(b, 0)
	}
	_, _ = h.Write(b) // a hash takes everything
	return max(h.Sum64(), 1)
}
