// SPDX-License-Identifier: Apache-2.0

package search

import (
	"cmp"
	"context"
	"hash/crc32"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// blockSize is how many pieces a block has. Most pieces have one access. Tests change it.
var blockSize = 128

// block locates the records of settled accesses that began at about the same time. A page reads only the blocks of
// its own time, so its cost doesn't depend on how many users were active that day.
type block struct {
	starts span          // when the accesses began
	reach  span          // when they can have lasted
	lines  []linesOfFile // never empty, oldest file first
}

// linesOfFile has some lines of a file, in ascending order. A line that ends several histories is listed for each.
type linesOfFile struct {
	file    uint32
	offsets []uint32
	tags    []tag // by the index in offsets
}

// tag has short hashes of the user and the service of a history. They let a search skip most lines without reading them.
type tag struct{ user, service uint8 }

func shortHash(name string) uint8 { return uint8(crc32.ChecksumIEEE([]byte(name))) }

// tagsFor returns a function that reports whether a search can select a history with a tag.
func tagsFor(q *filter, recorded *people) func(tag) bool {
	anyUser := q.Subject == "" || !recorded.isComplete()
	var users [256]bool
	if !anyUser {
		subjectFits := func(subject string) bool {
			return len(q.meant[subject]) > 0 || session.Identity{Subject: subject}.HasName(q.Subject)
		}
		nameFits := func(name string) bool { return session.SameName(q.Subject, name) }
		for _, user := range recorded.named(subjectFits, nameFits) {
			users[shortHash(user.Subject)] = true
		}
		users[shortHash("")] = true // people leaves out names without a subject
	}

	service := shortHash(servicename.Plain(q.Service))
	return func(t tag) bool { return (anyUser || users[t.user]) && (q.Service == "" || t.service == service) }
}

// piece is a run of accesses in a history, with all the lines that are needed to make them again.
type piece struct {
	accesses []access
	lines    []place
	tag      tag
}

// pieces cuts a history into the shortest possible pieces.
func (h *history) pieces() (list []piece) {
	t := tag{shortHash(h.user.Subject), shortHash(servicename.Plain(h.service))}
	accesses, lines := h.accesses, h.lines
	for i, a := range slices.Backward(h.accesses) {
		if a.cutAt > 0 || i == 0 {
			list = append(list, piece{accesses[i:], lines[a.cutAt:], t})
			accesses, lines = accesses[:i], lines[:a.cutAt]
		}
	}
	return list
}

// blocksOf returns the blocks for settled histories.
func blocksOf(settled []*history, gaps []span, crashes []time.Time) (blocks []block) {
	var pieces []piece
	for _, h := range settled {
		pieces = append(pieces, h.pieces()...)
	}
	slices.SortFunc(pieces, func(a, b piece) int { return a.accesses[0].first.Compare(b.accesses[0].first) })

	for some := range slices.Chunk(pieces, blockSize) {
		b := block{lines: linesOf(some)}
		for _, p := range some {
			for _, a := range p.accesses {
				b.starts.include(a.first)
				b.reach = b.reach.join(a.reach())
				if a.open < 0 {
					b.reach.include(cmp.Or(a.doubt(gaps, crashes).first, a.first))
				}
			}
		}
		blocks = append(blocks, b)
	}
	return slices.Clone(blocks) // frees the spare capacity
}

// linesOf returns the lines of some pieces, in the order of the trail.
func linesOf(pieces []piece) (files []linesOfFile) {
	type taggedLine struct {
		place
		tag tag
	}

	var all []taggedLine
	for _, p := range pieces {
		for _, at := range p.lines {
			all = append(all, taggedLine{at, p.tag})
		}
	}
	slices.SortFunc(all, func(a, b taggedLine) int {
		return cmp.Or(cmp.Compare(a.file, b.file), cmp.Compare(a.offset, b.offset))
	})

	for len(all) > 0 {
		count := slices.IndexFunc(all, func(l taggedLine) bool { return l.file != all[0].file })
		if count < 0 {
			count = len(all)
		}

		lines := linesOfFile{all[0].file, make([]uint32, count), make([]tag, count)}
		for i, l := range all[:count] {
			lines.offsets[i] = l.offset
			lines.tags[i] = l.tag
		}
		files = append(files, lines)
		all = all[count:]
	}
	return files
}

// replay makes the accesses of a block again, if their tags are wanted.
func (x *index) replay(ctx context.Context, b block, wanted func(tag) bool) (tracker, error) {
	t := tracker{}
	for _, lines := range b.lines {
		var offsets []uint32
		for i, offset := range lines.offsets {
			if wanted(lines.tags[i]) {
				offsets = append(offsets, offset)
			}
		}
		if lines.file < x.expired || len(offsets) == 0 {
			continue
		}

		err := x.files[lines.file-x.expired].linesAt(ctx, slices.Compact(offsets), func(text []byte) bool {
			if l, ok := trail.Skim(text); ok {
				t.add(&l.Record, l.N, place{})
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return t, nil
}
