// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"errors"
	"slices"
)

var errDuplicate = errors.New("another running process has the same key")

// maxBoots limits each list of boots.
const maxBoots = 8

// boots tells a restart of a peer from two processes that have its key. Each process has a number of its own: see hello.
// A process that was replaced by a restart never makes another link. If it does, it still runs, and those that came after
// it are duplicates.
type boots struct {
	seen    []uint64 // the latest last
	refused []uint64
}

// meet notes a new link of the process with a number. It returns false if that process is a duplicate.
func (b *boots) meet(boot uint64) (ok bool, duplicates int) {
	if slices.Contains(b.refused, boot) {
		return false, 0
	}
	i := slices.Index(b.seen, boot)
	if i < 0 {
		b.seen = latest(append(b.seen, boot))
		return true, 0
	}
	later := b.seen[i+1:]
	b.seen, b.refused = b.seen[:i+1], latest(append(b.refused, later...))
	return true, len(later)
}

func latest(list []uint64) []uint64 { return list[max(len(list)-maxBoots, 0):] }

// meet calls boots.meet. The link of a new duplicate ends when the new link replaces it.
func (p *peer) meet(boot uint64) bool {
	p.mu.Lock()
	ok, duplicates := p.boots.meet(boot)
	p.mu.Unlock()
	if duplicates > 0 {
		p.mesh.log.Error("two running nodes have the same key: refusing the later one", "peer", p.name)
	}
	return ok
}
