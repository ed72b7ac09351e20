// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// After a partition, each node gets the sessions that it missed, in several messages.
func TestSyncOfManySessions(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	simulate(t, func(t *testing.T) {
		s := newSim(t, 3, nil)
		s.ready(t)
		s.parts(map[string]int{"n2": 1})
		long := strings.Repeat("g", 300)
		for i := range 8000 {
			at := s.nodes[[]string{"n0", "n2"}[i%2]]
			at.store.takes(0)
			_, err := at.table.Create(session.Session{Key: session.Key{byte(i), byte(i >> 8), 1}, Identity: session.Identity{Subject: "u", Groups: []string{long}}}, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
		}
		s.parts(nil)
		s.same(t, 5*time.Second)
		for name, n := range s.nodes {
			if n.table.Count() != 8000 {
				t.Errorf("%s has %d sessions", name, n.table.Count())
			}
		}
		time.Sleep(10 * time.Second)
		pulled := 0
		for _, n := range s.nodes {
			pulled += n.counts.Of(CountPulled) + n.counts.Of(CountPushed)
			if bad := n.counts.Of(CountMalformed) + n.counts.Of(CountRoundErrors); bad > 0 {
				t.Errorf("%s: %d errors", n.name, bad)
			}
		}
		if pulled > 5*8000 {
			t.Errorf("%d records went about", pulled)
		}
	})
}

// serve sends a request to an engine, and decodes the reply.
func serve(t *testing.T, e *Engine, from string, kind wire.Kind, request, reply proto.Message) {
	t.Helper()
	b, err := e.Serve(from, encode(kind, request))
	if err == nil {
		err = decode(b[2:], reply)
	}
	if err != nil || len(b) > maxRequest || b[1] != byte(kind+1) {
		t.Fatalf("%v: %d bytes, %v", kind, len(b), err)
	}
}

// Replies have a maximum size. The remaining items are requested again.
func TestServeInChunks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 1, nil)
		e, table := s.nodes["n0"].engine, s.nodes["n0"].table
		s.nodes["n0"].store.takes(0)
		long := strings.Repeat("g", 2000)
		var ids []session.ID
		for i := range 1000 {
			v, err := table.Create(session.Session{Key: session.Key{byte(i), byte(i >> 8), 1}, Identity: session.Identity{Subject: "u", Groups: []string{long}}}, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, v.ID)
		}
		got := 0
		for rounds := 0; len(ids) > 0; rounds++ {
			c := &wire.Carrier{}
			serve(t, e, "n1", wire.Kind_PULL, &wire.IDs{Ids: joinIDs(ids)}, c)
			st, err := decodeState(c.State)
			if err != nil || len(st.items) != int(c.Covered) || c.Covered == 0 || rounds > 9 || len(c.State) > catchUpSize {
				t.Fatalf("round %d: %d items of %d, %v", rounds, len(st.items), c.Covered, err)
			}
			got += len(st.items)
			ids = ids[c.Covered:]
		}
		if got != 1000 {
			t.Errorf("%d records", got)
		}
	})
}

func TestServeSummariesInChunks(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	simulate(t, func(t *testing.T) {
		s := newSim(t, 1, nil)
		n := s.nodes["n0"]
		n.store.takes(0)
		const many = 60_000
		var records []session.Record
		for i := range many {
			id := session.ID{byte(i), byte(i >> 8), byte(i >> 16), 1}
			records = append(records, session.Record{ID: id, Origin: n.engine.self, Deadline: session.OriginTime(n.clock.Boot().Add(time.Hour)), Revoked: &session.End{Reason: session.ReasonKilled}})
		}
		if _, err := n.table.Merge(records); err != nil {
			t.Fatal(err)
		}
		var all []uint32
		for i := range buckets * leaves {
			all = append(all, uint32(i))
		}
		seen := map[session.ID]bool{}
		rounds := 0
		for ; len(all) > 0; rounds++ {
			r := &wire.SummariesReply{}
			serve(t, n.engine, "n1", wire.Kind_SUMMARIES, &wire.Summaries{Leaves: all}, r)
			ids, err := splitIDs(r.Ids)
			if err != nil || r.Covered == 0 || len(r.Hashes) != len(ids) {
				t.Fatal(r.Covered, err)
			}
			for _, id := range ids {
				if seen[id] {
					t.Fatal("an ID was sent twice")
				}
				seen[id] = true
			}
			all = all[r.Covered:]
		}
		if len(seen) != many || rounds != 2 {
			t.Errorf("%d summaries in %d rounds", len(seen), rounds)
		}
		for _, bad := range [][]uint32{{2, 1}, {buckets * leaves}, nil} {
			if _, err := n.engine.Serve("n1", encode(wire.Kind_SUMMARIES, &wire.Summaries{Leaves: bad})); !errors.Is(err, errMalformed) {
				t.Errorf("leaves %v: %v", bad, err)
			}
		}
	})
}

// While a node fetches many sessions from one member, it refuses large pushes. It accepts small ones,
// because these can be ends of sessions.
func TestTakingManyFromOne(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 2, nil)
		s.ready(t)
		n0, n1 := s.nodes["n0"], s.nodes["n1"]
		eventually(t, time.Second, "the other's clock", func() bool { _, _, ok := n0.engine.cfg.Timebase.Offset(n1.engine.self); return ok })
		n0.engine.taking.Store(true)
		n0.store.takes(0)
		n1.store.takes(0)
		s.parts(map[string]int{"n0": 1}) // nothing is told by packets
		var ids []session.ID
		for i := range 1000 {
			v, err := n1.table.Create(session.Session{Key: session.Key{byte(i), byte(i >> 8), 1}, Identity: session.Identity{Subject: "u"}}, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, v.ID)
		}
		push := func(ids []session.ID) bool {
			state, _ := n1.engine.pack(n1.engine.recordItems(ids), maxChunk)
			c := &wire.Carrier{}
			serve(t, n0.engine, "n1", wire.Kind_PUSH, &wire.Carrier{State: state}, c)
			return c.Busy
		}
		if !push(ids) || n0.table.Count() != 0 {
			t.Errorf("%d sessions were taken from two", n0.table.Count())
		}
		if push(ids[:10]) || n0.table.Count() != 10 {
			t.Errorf("%d sessions of ten", n0.table.Count())
		}
		r := &wire.DigestReply{}
		if serve(t, n0.engine, "n1", wire.Kind_DIGEST, &wire.Digest{}, r); !r.Busy {
			t.Error("a round begins with another")
		}
		n0.engine.taking.Store(false)
		if push(ids) || n0.table.Count() != len(ids) {
			t.Errorf("afterwards %d of %d", n0.table.Count(), len(ids))
		}
	})
}

func TestOneTransferAtATime(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 1, nil)
		e := s.nodes["n0"].engine
		s.create(t, "n0", 1, time.Hour, 0)
		busy := func(from string, fold [buckets]uint64) bool {
			r := &wire.DigestReply{}
			serve(t, e, from, wire.Kind_DIGEST, &wire.Digest{Buckets: fold[:]}, r)
			if !r.Busy && fold != e.cfg.Table.Fold() && len(r.Leaves) != 1 {
				t.Fatal(r)
			}
			return r.Busy
		}
		for range 2 {
			if busy("n1", [buckets]uint64{}) {
				t.Error("the first is turned away")
			}
		}
		if !busy("n2", [buckets]uint64{}) {
			t.Error("two at a time")
		}
		if busy("n2", e.cfg.Table.Fold()) {
			t.Error("one that knows the same is turned away")
		}
		time.Sleep(servingLease / 2)
		if _, err := e.Serve("n1", encode(wire.Kind_PULL, &wire.IDs{})); err != nil {
			t.Fatal(err)
		}
		time.Sleep(servingLease / 2)
		if !busy("n2", [buckets]uint64{}) {
			t.Error("the lease was not renewed")
		}
		time.Sleep(servingLease)
		if busy("n2", [buckets]uint64{}) {
			t.Error("the lease does not run out")
		}
	})
}

func TestAloneIsReady(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 1, func(c *Config) { c.Alone = true })
		if !s.nodes["n0"].engine.Ready() {
			t.Error("a node that is alone waits for others")
		}
	})
	simulate(t, func(t *testing.T) {
		readied := 0
		s := newSim(t, 2, func(c *Config) { hostOf(c).ready = func() { readied++ } })
		s.nodes["n1"].down()
		s.nodes["n0"].down()
		readied = 0
		s.nodes["n0"].start()
		time.Sleep(time.Minute)
		if s.nodes["n0"].engine.Ready() || readied != 0 {
			t.Error("ready without having asked anybody")
		}
		s.nodes["n1"].start()
		s.ready(t)
		if readied != 2 {
			t.Errorf("OnReady was called %d times", readied)
		}
	})
}

// If the outbox for a node overflows, a comparison of all sessions replaces the dropped items.
func TestComparisonAfterAnOverflow(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	simulate(t, func(t *testing.T) {
		s := newSim(t, 2, nil)
		s.ready(t)
		n0 := s.nodes["n0"]
		n0.store.takes(0)
		s.setDeaf("n1", true)
		n := limits[classCreate] + windows[classCreate] + 100
		for i := range n {
			if _, err := n0.table.Create(session.Session{Key: session.Key{byte(i), byte(i >> 8), byte(i >> 16), 1}, Identity: session.Identity{Subject: "u"}}, time.Hour); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(20 * time.Second)
		if n0.counts.Of(CountOverflow) == 0 {
			t.Fatal("no overflow")
		}
		s.setDeaf("n1", false)
		s.same(t, 15*time.Second)
	})
}

// documentBox stores the documents of a fake package.
type documentBox struct {
	mu   sync.Mutex
	list map[string]Document
}

func (b *documentBox) all() (list []Document) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range b.list {
		list = append(list, d)
	}
	return list
}

func (b *documentBox) take(_ string, d Document) error {
	if string(d.Data) == "bad" {
		return errors.New("bad signature")
	}
	b.put(d)
	return nil
}

// put stores a document without a check.
func (b *documentBox) put(d Document) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.list[string(d.Data)] = d
}

func TestDocumentsReachAllNodes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		boxes := map[string]*documentBox{}
		conf := func(c *Config) {
			b := boxes[c.Timebase.Self().Node]
			if b == nil {
				b = &documentBox{list: map[string]Document{}}
				boxes[c.Timebase.Self().Node] = b
			}
			hostOf(c).documents, hostOf(c).take = b.all, b.take
		}
		s := newSim(t, 3, conf)
		s.ready(t)
		has := func(data string) func() bool {
			return func() bool {
				for _, b := range boxes {
					b.mu.Lock()
					_, ok := b.list[data]
					b.mu.Unlock()
					if !ok {
						return false
					}
				}
				return true
			}
		}
		tooLong := string(make([]byte, maxOpaque+1))
		boxes["n0"].put(Document{Kind: 3, Data: []byte("one")})
		boxes["n1"].put(Document{Kind: 4, Data: []byte("two")})
		boxes["n1"].put(Document{Kind: 3, Data: []byte("bad")})   // the others refuse it
		boxes["n1"].put(Document{Kind: 3, Data: []byte(tooLong)}) // is left out
		all := func() bool { return has("one")() && has("two")() }
		eventually(t, 10*time.Second, "both reach all nodes", all)
		late := s.add("late", conf)
		late.start()
		eventually(t, 2*time.Second, "a node that joins late has both", all)

		if list := boxes["late"].all(); len(list) != 2 {
			t.Errorf("the late node has %d documents, want 2", len(list))
		}
	})
}
