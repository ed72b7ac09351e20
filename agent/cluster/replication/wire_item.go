// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// urgent reports whether an item ends sessions. Such items are sent and applied first.
func urgent(k wire.Item_Kind) bool {
	return k == wire.Item_REVOKE || k == wire.Item_KILL || k == wire.Item_CUTOFF
}

// item is a wire.Item whose origin has been looked up.
type item struct {
	number uint64 // for the acknowledgement; zero: none
	kind   wire.Item_Kind
	origin session.Origin // the clock of the instants in body; zero: there are none
	body   []byte
	hash   uint64 // of a CUTOFF or OPAQUE item of this node, for comparisons
}

// tombstone returns the part of a record that describes its end.
func tombstone(r *session.Record) session.Record {
	return session.Record{ID: r.ID, Origin: r.Origin, Deadline: r.Deadline, Revoked: r.Revoked, Supersedes: r.Supersedes}
}

// activity returns the part of a record that can change while the session lives.
func activity(r *session.Record) session.Record {
	return session.Record{ID: r.ID, Origin: r.Origin, Deadline: r.Deadline, Active: r.Active}
}

func encodeWhole(r *session.Record) (item, error) {
	body, err := encodeRecord(r)
	return item{kind: wire.Item_CREATE, origin: r.Origin, body: body}, err
}

func encodeRevoke(r *session.Record) (item, error) {
	t := tombstone(r)
	body, err := encodeRecord(&t)
	return item{kind: wire.Item_REVOKE, origin: r.Origin, body: body}, err
}

func encodeActivity(r *session.Record) (item, error) {
	a := activity(r)
	body, err := encodeRecord(&a)
	return item{kind: wire.Item_ACTIVITY, origin: r.Origin, body: body}, err
}

// record decodes the body of a CREATE, REVOKE or ACTIVITY.
func (it *item) record() (session.Record, error) {
	r, err := decodeRecord(it.body)
	r.Origin = it.origin
	switch {
	case err != nil:
	case it.kind == wire.Item_CREATE && r.Key.IsZero() && r.Revoked == nil,
		it.kind == wire.Item_REVOKE && r.Revoked == nil,
		it.kind == wire.Item_ACTIVITY && !(r.Revoked == nil && r.Key.IsZero()):
		err = fmt.Errorf("%v: %w", it.kind, errMalformed)
	}
	return r, err
}

func encodeKill(kill uint64, r *session.Record) item {
	t := tombstone(r)
	body := appendMessage(nil, &wire.Kill{Kill: kill, Record: recordMessage(&t)})
	return item{kind: wire.Item_KILL, origin: r.Origin, body: body}
}

// kill decodes the body of a KILL, and its record.
func (it *item) kill() (*wire.Kill, session.Record, error) {
	m := &wire.Kill{}
	if err := decode(it.body, m); err != nil {
		return m, session.Record{}, err
	}
	if m.Kill == 0 || m.Record.GetRevoked() == nil {
		return m, session.Record{}, fmt.Errorf("kill: %w", errMalformed)
	}
	r, err := recordOf(m.Record, len(it.body))
	r.Origin = it.origin
	return m, r, err
}

func encodeCutoff(w *session.Cutoff) (item, error) {
	m := &wire.Cutoff{Issuer: w.Issuer, Subject: w.Subject, Sid: w.SID, Before: int64(w.Before),
		Keep: uint64(w.Keep), Fresh: uint64(w.Fresh), End: endMessage(&w.End)}
	body, err := proto.Marshal(m)
	return item{kind: wire.Item_CUTOFF, origin: w.Origin, body: body,
		hash: hashOf([]string{w.Origin.Node, m.Issuer, m.Subject, m.Sid, m.End.Reason, m.End.By, m.End.Message},
			w.Origin.Boot, uint64(m.Before), m.Keep, m.Fresh, uint64(m.End.At))}, cmp.Or(err, checkCutoff(m))
}

func checkCutoff(m *wire.Cutoff) error {
	return cmp.Or(within(maxName, m.Issuer, m.Subject, m.Sid), checkEnd(m.End))
}

func (it *item) cutoff() (session.Cutoff, error) {
	m := &wire.Cutoff{}
	if err := cmp.Or(decode(it.body, m), checkCutoff(m)); err != nil {
		return session.Cutoff{}, err
	}
	return session.Cutoff{Origin: it.origin, Issuer: m.Issuer, Subject: m.Subject, SID: m.Sid, Before: session.OriginTime(m.Before),
		Keep: time.Duration(min(m.Keep, uint64(session.MaxLifetime))), Fresh: int64(min(m.Fresh, math.MaxInt64)), End: endOf(m.End)}, nil
}

func encodeReport(m *wire.Report) item {
	m.Error = listing.Prefix(m.Error, maxName)
	return item{kind: wire.Item_REPORT, body: appendMessage(nil, m)}
}

func (it *item) report() (*wire.Report, error) {
	m := &wire.Report{}
	return m, cmp.Or(decode(it.body, m), within(maxName, m.Error))
}

// Document is data of another package that the engine sends to all nodes.
type Document struct {
	Kind byte
	Data []byte // up to 60 KiB
}

func encodeDocument(d Document) (item, error) {
	if len(d.Data) > maxOpaque {
		return item{}, fmt.Errorf("document of %d bytes: %w", len(d.Data), errTooLong)
	}
	return item{kind: wire.Item_OPAQUE, body: appendMessage(nil, &wire.Document{Kind: uint32(d.Kind), Data: d.Data}),
		hash: hashOf([]string{string(d.Data)}, uint64(d.Kind))}, nil
}

func (it *item) document() (Document, error) {
	m := &wire.Document{}
	err := decode(it.body, m)
	if err == nil && (m.Kind > math.MaxUint8 || len(m.Data) > maxOpaque) {
		err = fmt.Errorf("document: %w", errMalformed)
	}
	return Document{Kind: byte(m.Kind), Data: m.Data}, err
}

// hashOf returns a hash that does not depend on the encoding of messages.
func hashOf(texts []string, numbers ...uint64) uint64 {
	h := fnv.New64a()
	for _, s := range texts {
		numbers = append(numbers, uint64(len(s)))
		_, _ = h.Write([]byte(s)) // a hash takes everything
	}
	for _, n := range numbers {
		_, _ = h.Write(binary.BigEndian.AppendUint64(nil, n))
	}
	return h.Sum64()
}
