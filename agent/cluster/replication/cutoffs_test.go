// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// metered is a Network that counts the bytes of requests and replies.
type metered struct {
	Network
	bytes *atomic.Int64
}

func (m metered) Request(ctx context.Context, to string, request []byte) ([]byte, error) {
	reply, err := m.Network.Request(ctx, to, request)
	m.bytes.Add(int64(len(request) + len(reply)))
	return reply, err
}

// If two nodes differ in a few of many cutoffs, they exchange only a small part of them.
func TestFewOfManyCutoffs(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	simulate(t, func(t *testing.T) {
		var bytes atomic.Int64
		s := newSim(t, 2, func(c *Config) { c.Network = metered{c.Network, &bytes} })
		s.ready(t)
		raise := func(n *simNode, first, count int) {
			for i := range count {
				w := session.Cutoff{Subject: "user" + strconv.Itoa(first+i), Origin: n.engine.self, Before: session.OriginTime(n.clock.Boot()), End: session.End{Reason: session.ReasonProvider, Message: "back-channel logout"}}
				if _, _, err := n.table.Raise(w); err != nil { // without sending it to other nodes
					t.Fatal(err)
				}
			}
		}
		a, b := s.nodes["n0"], s.nodes["n1"]
		same := func(want int) func() bool {
			return func() bool {
				ours, theirs := a.engine.cutoffs(), b.engine.cutoffs()
				return len(ours.items) == want && slices.Equal(ours.hashes, theirs.hashes)
			}
		}
		const many = 20_000
		raise(a, 0, many) // more hashes than a message has
		eventually(t, time.Minute, "all are known", same(many))
		all := bytes.Load()
		time.Sleep(10 * time.Second) // until running comparisons are complete
		raise(a, many, 10)
		raise(b, many+10, 10)
		bytes.Store(0)
		eventually(t, 10*time.Second, "the last are known", same(many+20))
		if few := bytes.Load(); few > all/10 {
			t.Errorf("%d bytes for 20 cutoffs, %d for %d", few, all, many)
		}
		if bad := a.counts.Of(CountMalformed) + b.counts.Of(CountMalformed) + a.counts.Of(CountRoundErrors) + b.counts.Of(CountRoundErrors); bad > 0 {
			t.Errorf("%d errors", bad)
		}
	})
}

func TestCutoffList(t *testing.T) {
	var list items
	for i := range 40_000 {
		list = append(list, item{kind: wire.Item_CUTOFF, hash: hashOf([]string{strconv.Itoa(i)})})
	}
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	l := newCutoffList(list)
	if !slices.IsSorted(l.hashes) {
		t.Fatal("out of order")
	}
	for i := range l.items {
		if it := l.find(l.items[i].hash); it != &l.items[i] {
			t.Fatalf("%d: found %v", i, it)
		}
	}
	if l.find(l.hashes[0]+1) != nil {
		t.Error("found a cutoff that does not exist")
	}
	if hashes, covered := l.differing(&l.fold); len(hashes) != 0 || covered != buckets {
		t.Errorf("of the same: %d, %d", len(hashes), covered)
	}
	var got []uint64
	theirs, pages := [buckets]uint64{}, 0
	for covered := 0; covered < buckets; pages++ {
		var hashes []uint64
		if hashes, covered = l.differing(&theirs); len(hashes) > maxItems || len(hashes) == 0 {
			t.Fatalf("%d hashes", len(hashes))
		}
		got = append(got, hashes...)
		copy(theirs[:covered], l.fold[:]) // as if they had all of these now
	}
	if !slices.Equal(got, l.hashes) || pages != 3 {
		t.Errorf("%d of %d in %d pages", len(got), len(l.hashes), pages)
	}
}
