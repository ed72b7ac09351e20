// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"bytes"
	"errors"
	"net/netip"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

var (
	originA = session.Origin{Node: "a", Boot: 0xa1a2a3a4a5a6a7a8}
	originB = session.Origin{Node: "b", Boot: 0xb1b2b3b4b5b6b7b8}
)

func fullRecord() session.Record {
	return session.Record{
		ID: session.ID{1, 2, 3}, Key: session.Key{4, 5, 6},
		Identity: session.Identity{Issuer: "https://idp", Subject: "u1", Name: "Ann", Email: "ann@example.org",
			EmailUnverified: true,
			Groups:          []string{"dba", "", "ops"}, ACR: "2", AMR: []string{"otp"},
			AuthTime: time.Unix(1_700_000_000, 5)},
		Method: "browser", BindAddrs: []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("fe80::1%eth0")}, Supersedes: session.ID{9}, Generation: 3, Created: time.Unix(1_700_000_001, 7), IdleTimeout: 15 * time.Minute, Origin: originA, Born: 1000, Deadline: 1_000_000, Active: 2000,
		Revoked: &session.End{Reason: session.ReasonKilled, By: "root@control", Message: "stolen laptop", At: time.Unix(1_700_000_002, 0)},
	}
}

func TestRecordKeepsEverything(t *testing.T) {
	want := fullRecord()
	it, err := encodeCreate(&want)
	if err != nil {
		t.Fatal(err)
	}
	got, err := it.record()
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// laterField is a field with the number 99, as from a later version.
var laterField = protowire.AppendString(protowire.AppendTag(nil, 99, protowire.BytesType), "later")

func TestRecordLimits(t *testing.T) {
	for name, change := range map[string]func(*session.Record){
		"long subject":  func(r *session.Record) { r.Identity.Subject = strings.Repeat("x", maxName+1) },
		"many groups":   func(r *session.Record) { r.Identity.Groups = make([]string, maxGroups+1) },
		"long method":   func(r *session.Record) { r.Method = strings.Repeat("x", maxFacts+1) },
		"many bindings": func(r *session.Record) { r.BindAddrs = slices.Repeat(r.BindAddrs, maxFacts/20) },
		"no id":         func(r *session.Record) { r.ID = session.ID{} },
		"not UTF-8":     func(r *session.Record) { r.Identity.Groups = []string{"dba", "\xff"} },
		"in sum": func(r *session.Record) {
			r.Identity.Groups = slices.Repeat([]string{strings.Repeat("x", 1000)}, maxRecord/1000+1)
		},
	} {
		r := fullRecord()
		change(&r)
		if _, err := encodeWhole(&r); err == nil {
			t.Errorf("%s: encoded", name)
		}
	}
}

func TestCutoffLimits(t *testing.T) {
	for _, subject := range []string{strings.Repeat("x", maxName+1), "\xff"} {
		if _, err := encodeCutoff(&session.Cutoff{Subject: subject, Origin: originA, Before: 1}); err == nil {
			t.Errorf("a subject of %d bytes that begins with %q: encoded", len(subject), subject[:1])
		}
	}
}

// The end of a session can always be encoded. Long texts are shortened.
func TestLongEndIsShortened(t *testing.T) {
	r := fullRecord()
	r.Revoked.By = "\xffroot"
	r.Revoked.Message = strings.Repeat("é", maxText)
	it, err := encodeRevoke(&r)
	if err != nil {
		t.Fatal(err)
	}
	got, err := it.record()
	if err != nil || got.Revoked == nil || !strings.HasPrefix(r.Revoked.Message, got.Revoked.Message) || len(got.Revoked.Message) < maxText-4 {
		t.Errorf("got %v, %v", got.Revoked, err)
	}
}

func TestItemsOfTheWrongShape(t *testing.T) {
	whole, live := fullRecord(), fullRecord()
	live.Revoked = nil
	create, _ := encodeCreate(&live)
	revoke, _ := encodeRevoke(&whole)
	active, _ := encodeActivity(&live)
	for name, it := range map[string]item{
		"a create without a key":      {kind: wire.Item_CREATE, body: active.body},
		"a revocation that is none":   {kind: wire.Item_REVOKE, body: create.body},
		"activity that is a creation": {kind: wire.Item_ACTIVITY, body: create.body},
		"activity that is an end":     {kind: wire.Item_ACTIVITY, body: revoke.body},
	} {
		if r, err := it.record(); !errors.Is(err, errMalformed) {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

func sampleState(t testing.TB) []byte {
	t.Helper()
	r := fullRecord()
	w := newStateWriter(originB, 7, func(o session.Origin) remoteClock {
		return remoteClock{origin: o, known: o == originA, offset: -5 * time.Second, bound: time.Millisecond}
	})
	create, _ := encodeCreate(&r)
	revoke, _ := encodeRevoke(&r)
	active, _ := encodeActivity(&session.Record{ID: session.ID{8}, Origin: originB, Active: 5, Deadline: 9})
	kill := encodeKill(0xabcdef, &r)
	cutoff, _ := encodeCutoff(&session.Cutoff{Subject: "u1", Origin: session.Origin{Node: "c", Boot: 3}, Before: 99,
		End: session.End{Reason: session.ReasonProvider, By: "https://idp", At: time.Unix(1_700_000_003, 0)}})
	rep := encodeReport(&wire.Report{Kill: 0xabcdef, Part: 2, Error: "no"})
	doc, _ := encodeDocument(Document{Kind: 3, Data: []byte("deny")})
	for i, it := range []item{create, revoke, active, kill, cutoff, rep, doc} {
		it.number = uint64(i + 1)
		w.add(&it)
	}
	return w.message()
}

func TestStateKeepsEverything(t *testing.T) {
	kind, body, err := openMessage(sampleState(t), maxMessage)
	if err != nil || kind != wire.Kind_STATE {
		t.Fatal(kind, err)
	}
	s, err := decodeState(body)
	if err != nil {
		t.Fatal(err)
	}
	if s.sender != originB || s.epoch != 7 || len(s.items) != 7 || len(s.clocks) != 2 {
		t.Fatalf("%+v", s)
	}
	if c := s.clocks[0]; c != (remoteClock{originA, true, -5 * time.Second, time.Millisecond}) {
		t.Errorf("clock of a: %+v", c)
	}
	if s.clocks[1].known {
		t.Errorf("a clock that the sender does not know came out known: %+v", s.clocks[1])
	}
	if s.items[2].origin != originB || s.items[0].origin != originA || s.items[4].origin.Node != "c" {
		t.Errorf("origins: %+v", s.items)
	}
	k, r, err := s.items[3].kill()
	if err != nil || k.Kill != 0xabcdef || r.ID != fullRecord().ID || r.Origin != originA {
		t.Errorf("kill: %v %+v, %v", k, r, err)
	}
	if r, err := s.items[5].report(); err != nil || r.Kill != 0xabcdef || r.Part != 2 || r.Error != "no" {
		t.Errorf("report: %v, %v", r, err)
	}
	if m, err := s.items[4].cutoff(); err != nil || m.Subject != "u1" || m.Before != 99 || m.End.Reason != session.ReasonProvider {
		t.Errorf("cutoff: %+v, %v", m, err)
	}
	if d, err := s.items[6].document(); err != nil || d.Kind != 3 || string(d.Data) != "deny" {
		t.Errorf("document: %+v, %v", d, err)
	}
}

func TestUnknownIsIgnored(t *testing.T) {
	w := newStateWriter(originB, 7, nil)
	w.add(&item{number: 1, kind: 200, body: []byte("?")})
	b := append(w.message(), laterField...)
	_, body, _ := openMessage(b, maxMessage)
	s, err := decodeState(body)
	if err != nil || len(s.items) != 1 || s.items[0].kind != 200 {
		t.Errorf("%+v, %v", s, err)
	}
	if _, _, err := openMessage([]byte{wireVersion + 1, 1}, maxMessage); !errors.Is(err, errVersion) {
		t.Errorf("another version: %v", err)
	}
}

func TestStateLimits(t *testing.T) {
	origin := &wire.RemoteClock{Node: "a"}
	for name, m := range map[string]*wire.State{
		"items":     {Items: slices.Repeat([]*wire.Item{{}}, maxItems+1)},
		"clocks":    {Clocks: slices.Repeat([]*wire.RemoteClock{origin}, maxOrigins+1)},
		"fields":    {Items: slices.Repeat([]*wire.Item{{}}, maxFields+1)},
		"origin":    {Items: []*wire.Item{{Origin: 2}}},
		"long item": {Items: []*wire.Item{{Body: make([]byte, maxMessage+1)}}},
		"node":      {Node: strings.Repeat("n", maxNode+1)},
		"no node":   {Clocks: []*wire.RemoteClock{{}}},
	} {
		if _, err := decodeState(appendMessage(nil, m)); !errors.Is(err, errTooLong) && !errors.Is(err, errMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := decodeState([]byte{0x2a, 0x05, 1}); !errors.Is(err, errMalformed) {
		t.Errorf("cut off: %v", err)
	}
}

// Decoding takes memory in proportion to the length of a message, whatever a member sends.
func TestMemoryOfHostileMessages(t *testing.T) {
	field := func(num protowire.Number, value []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, num, protowire.BytesType), value)
	}
	fill := func(limit int, one []byte) []byte { return bytes.Repeat(one, limit/len(one)) }
	for name, tc := range map[string]struct {
		to proto.Message
		b  []byte
	}{
		"empty items":   {&wire.State{}, fill(maxRequest, field(5, nil))},
		"empty clocks":  {&wire.State{}, fill(maxRequest, field(4, nil))},
		"empty leaves":  {&wire.DigestReply{}, fill(maxRequest, field(2, nil))},
		"short numbers": {&wire.Summaries{}, field(1, fill(maxRequest, []byte{1}))},
		"empty groups":  {&wire.Kill{}, field(2, field(3, fill(maxMessage, field(5, nil))))},
		"unknown":       {&wire.Kill{}, field(2, field(3, fill(maxMessage, field(99, nil))))},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := decode(tc.b, tc.to)
		runtime.ReadMemStats(&after)
		if times := (after.TotalAlloc - before.TotalAlloc) / uint64(len(tc.b)); times > 64 || err != nil && !errors.Is(err, errTooLong) {
			t.Errorf("%s: %d bytes took %d times as much memory, %v", name, len(tc.b), times, err)
		}
	}
}

// Packets fit into one datagram, whatever items and origins they have.
func TestWriterKeepsToThePacket(t *testing.T) {
	w := newStateWriter(originB, 1<<63, func(o session.Origin) remoteClock {
		return remoteClock{origin: o, known: true, offset: -1 << 60, bound: time.Minute}
	})
	for i := range 100 {
		r := session.Record{ID: session.ID{byte(i + 1)}, Origin: session.Origin{Node: strings.Repeat("n", i%64+1), Boot: 1<<63 + uint64(i)}, Active: 1 << 60, Deadline: 1 << 60}
		it, err := encodeActivity(&r)
		if err != nil {
			t.Fatal(err)
		}
		it.number = 1 << 62
		if !w.fits(&it, maxPacket) {
			break
		}
		w.add(&it)
	}
	if n := len(w.message()); n > maxPacket || n < maxPacket-200 {
		t.Errorf("a full packet has %d bytes", n)
	}
}
