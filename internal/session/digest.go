// SPDX-License-Identifier: Apache-2.0

package session

// Digest has hashes of all sessions in a table. With it two nodes can find the differences between their tables quickly. It has 65,536
// leaves: each is the XOR of the hashes of the sessions whose ID begins with its number. The leaves are in 256 buckets: each is the XOR
// of its leaves.
type Digest struct {
	leaves  [1 << 16]uint64
	buckets [1 << 8]uint64
}

// Fold returns the buckets.
func (d *Digest) Fold() [256]uint64 { return d.buckets }

// Leaves returns the leaves of a bucket.
func (d *Digest) Leaves(bucket byte) (leaves [256]uint64) {
	copy(leaves[:], d.leaves[int(bucket)<<8:])
	return leaves
}

// LeafOf returns the number of a session's leaf.
func LeafOf(id ID) uint16 { return uint16(id[0])<<8 | uint16(id[1]) }

// toggle adds a session to the digest, or removes it if it is there.
func (d *Digest) toggle(id ID, hash uint64) {
	leaf := LeafOf(id)
	d.leaves[leaf] ^= hash
	d.buckets[leaf>>8] ^= hash
}
