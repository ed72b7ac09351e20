// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"bytes"
	"context"
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

// FuzzServe passes random requests and replies to an engine, which must not panic.
func FuzzServe(f *testing.F) {
	for kind, m := range map[wire.Kind]proto.Message{
		wire.Kind_DIGEST:       &wire.Digest{Documents: []uint64{5}, State: sampleState(f)[2:], Cutoffs: make([]uint64, buckets)},
		wire.Kind_SUMMARIES:    &wire.Summaries{Leaves: []uint32{1, 65535}},
		wire.Kind_PULL:         &wire.IDs{Ids: make([]byte, 32)},
		wire.Kind_PULL_CUTOFFS: &wire.Hashes{Hashes: []uint64{1, 2}},
		wire.Kind_PUSH:         &wire.Carrier{Covered: 1, State: sampleState(f)[2:]},
		wire.Kind_FIND:         &wire.Find{Key: make([]byte, 32)},
		wire.Kind_RESOLVE:      &wire.Resolve{Selector: []byte("q"), After: make([]byte, 16)},
		wire.Kind_ASK:          &wire.Opaque{Data: []byte("q")},
	} {
		f.Add(encode(kind, m))
	}
	f.Add(encode(wire.Kind_DIGEST_REPLY, &wire.DigestReply{Documents: []uint64{1}, Leaves: []*wire.Leaves{{Bucket: 9, Hashes: make([]uint64, leaves)}}}))
	f.Add(encode(wire.Kind_DIGEST_REPLY, &wire.DigestReply{Cutoffs: &wire.CutoffsReply{Hashes: []uint64{5}, Covered: 256}}))
	f.Add(encode(wire.Kind_SUMMARIES_REPLY, &wire.SummariesReply{Covered: 1, Ids: make([]byte, 16), Hashes: []uint64{1}}))
	newEngine := fuzzEngine(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		e := newEngine(t, &faulty{request: func(context.Context, string) ([]byte, error, bool) { return b, nil, true }})
		p := e.peer("b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond) // no queue has a reader
		defer cancel()
		e.end()
		_, _ = e.Serve("b", bytes.Clone(b))
		_ = e.round(ctx, p, time.Second)
		_, _, _ = e.summaries(ctx, p, []uint16{1})
		_ = e.pull(ctx, p, []session.ID{{1}})
		_, _ = e.resolveAt(ctx, p, nil)
		_, _ = e.Ask(ctx, "b", nil)
	})
}

// FuzzReceive passes random packets and broadcasts to an engine, which must not panic.
func FuzzReceive(f *testing.F) {
	f.Add("b", sampleState(f))
	f.Add("b", freshState(f))
	f.Add("b", encode(wire.Kind_ACK, &wire.Ack{Epoch: 7, Numbers: []uint64{1}}))
	f.Add("b", encode(wire.Kind_CLOCK, &wire.Clock{T1: 1, Boot: 4, Epoch: 7}))
	f.Add("a", []byte{wireVersion, 99})
	newEngine := fuzzEngine(f)
	f.Fuzz(func(t *testing.T, from string, b []byte) {
		e := newEngine(t, nowhere{})
		e.Receive(from, bytes.Clone(b))
		e.Gossiped(bytes.Clone(b))
		for _, l := range []*arrivalQueue{e.inbox.urgent[0], e.inbox.normal[0], e.inbox.normal[1]} {
			e.apply(t.Context(), l.list)
		}
	})
}

// fuzzEngine returns a function that makes engines of one table.
func fuzzEngine(f *testing.F) func(*testing.T, Network) *Engine {
	clock := &handClock{boot: 1}
	base := NewTimebase(originA, clock)
	table, err := session.NewTable(session.TableConfig{Clock: clock, Timebase: base})
	if err != nil {
		f.Fatal(err)
	}
	return func(t *testing.T, n Network) *Engine {
		e, err := New(withDefaults(Config{Clock: clock, Timebase: base, Table: table, Network: n, Membership: nowhere{}}))
		if err != nil {
			t.Fatal(err)
		}
		return e
	}
}

// nowhere is a Network without other nodes.
type nowhere struct{}

func (nowhere) Send(string, []byte) error { return nil }
func (nowhere) Request(context.Context, string, []byte) ([]byte, error) {
	return nil, errNobody
}
func (nowhere) Broadcast(string, []byte) error { return nil }
func (nowhere) Members() []Member              { return nil }

// FuzzItems decodes each item as every kind, because a member may send an item with a wrong kind.
func FuzzItems(f *testing.F) {
	f.Add(sampleState(f)[2:])
	f.Fuzz(func(_ *testing.T, b []byte) {
		s, _ := decodeState(b)
		for _, it := range s.items {
			for it.kind = range wire.Item_KILL + 1 {
				_, _ = it.record()
				_, _, _ = it.kill()
				_, _ = it.cutoff()
				_, _ = it.report()
				_, _ = it.document()
			}
		}
	})
}

// FuzzRecord checks that a decoded record is the same after encoding and decoding it again.
func FuzzRecord(f *testing.F) {
	r := fullRecord()
	for _, r := range []session.Record{r, tombstone(&r), activity(&r)} {
		b, err := encodeRecord(&r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
		f.Add(append(b, laterField...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodeRecord(b)
		if err != nil {
			return
		}
		again, err := encodeRecord(&r)
		if err != nil {
			return // as long as is allowed, and longer in our spelling
		}
		if got, err := decodeRecord(again); err != nil || !reflect.DeepEqual(got, r) {
			t.Fatalf("read  %+v\nagain %+v (%v)", r, got, err)
		}
	})
}
