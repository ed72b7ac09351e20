// SPDX-License-Identifier: Apache-2.0

package session

import "hash/maphash"

// keyIndex finds the entry of a client key. Entries have their keys, so the index keeps only hashes of them. That saves
// 30 to 50 bytes a session. Guarded by Table.mu.
type keyIndex struct {
	hash     func(Key) uint64
	byHash   map[uint64]*entry
	collided map[Key]*entry // entries whose hash belonged to another key when they were added
}

func newKeyIndex() keyIndex {
	seed := maphash.MakeSeed() // so that clients cannot choose keys that collide
	return keyIndex{func(k Key) uint64 { return maphash.Comparable(seed, k) }, map[uint64]*entry{}, map[Key]*entry{}}
}

// get returns the entry of a key, or nil.
func (x *keyIndex) get(k Key) *entry {
	if e := x.byHash[x.hash(k)]; e != nil && e.key == k {
		return e
	}
	return x.collided[k]
}

// put makes e the entry of its key.
func (x *keyIndex) put(e *entry) {
	h := x.hash(e.key)
	if other := x.byHash[h]; other != nil && other.key != e.key {
		x.collided[e.key] = e
		return
	}
	x.byHash[h] = e
	delete(x.collided, e.key)
}

// remove removes e, if it is the entry of its key.
func (x *keyIndex) remove(e *entry) {
	if h := x.hash(e.key); x.byHash[h] == e {
		delete(x.byHash, h)
	} else if x.collided[e.key] == e {
		delete(x.collided, e.key)
	}
}
