// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// recordMessage returns a record as a message, without its Origin, which is in the item.
func recordMessage(r *session.Record) *wire.Record {
	m := &wire.Record{
		Id: r.ID[:], Key: given(r.Key[:]), Created: unixNano(r.Created), IdleTimeout: uint64(r.IdleTimeout),
		Born: int64(r.Born), Deadline: int64(r.Deadline), Active: int64(r.Active), Validated: int64(r.Validated),
	}
	i := &r.Identity
	m.Identity = &wire.Identity{Issuer: i.Issuer, Subject: i.Subject, Name: i.Name, Email: i.Email,
		Groups: i.Groups, Acr: i.ACR, Amr: i.AMR, AuthTime: unixNano(i.AuthTime), UserName: i.UserName, Upn: i.UPN,
		EmailUnverified: i.EmailUnverified, EmailDoubted: i.EmailDoubted, EmailVouched: i.EmailVouched}
	m.Facts, _ = json.Marshal(&r.Facts) // never fails
	if r.Revoked != nil {
		m.Revoked = endMessage(r.Revoked)
	}
	return m
}

// encodeRecord returns an error if the record exceeds a limit of the protocol.
func encodeRecord(r *session.Record) ([]byte, error) {
	m := recordMessage(r)
	b, err := proto.Marshal(m)
	if err = cmp.Or(err, checkRecord(m, len(b))); err != nil {
		return nil, fmt.Errorf("encode session %s: %w", r.ID.Short(), err)
	}
	return b, nil
}

func decodeRecord(b []byte) (session.Record, error) {
	m := &wire.Record{}
	if err := decode(b, m); err != nil {
		return session.Record{}, err
	}
	return recordOf(m, len(b))
}

func checkRecord(m *wire.Record, size int) error {
	i := m.Identity
	if size > maxRecord || len(m.Facts) > maxFacts || len(i.GetGroups()) > maxGroups || len(i.GetAmr()) > maxGroups {
		return fmt.Errorf("record of %d bytes: %w", size, errTooLong)
	}
	if len(given(m.Id)) == 0 || time.Duration(m.IdleTimeout) < 0 {
		return fmt.Errorf("record: %w", errMalformed)
	}
	return cmp.Or(within(maxName, i.GetIssuer(), i.GetSubject(), i.GetName(), i.GetEmail(), i.GetAcr()),
		within(maxName, i.GetUserName(), i.GetUpn()),
		within(maxName, i.GetGroups()...), within(maxName, i.GetAmr()...), checkEnd(m.Revoked))
}

func recordOf(m *wire.Record, size int) (session.Record, error) {
	r := session.Record{
		Created: timeOf(m.Created), IdleTimeout: time.Duration(m.IdleTimeout),
		Born: session.OriginTime(m.Born), Deadline: session.OriginTime(m.Deadline),
		Active: session.OriginTime(m.Active), Validated: session.OriginTime(m.Validated),
	}
	err := cmp.Or(checkRecord(m, size), exact(r.ID[:], m.Id), exact(r.Key[:], m.Key))
	if bad := json.Unmarshal(m.Facts, &r.Facts); err == nil && bad != nil {
		err = fmt.Errorf("facts: %w: %w", errMalformed, bad)
	}
	if slices.ContainsFunc(r.BindAddrs, func(a netip.Addr) bool { return !a.IsValid() }) {
		err = fmt.Errorf("address: %w", errMalformed)
	}
	if err != nil {
		return session.Record{}, err
	}
	if i := m.Identity; i != nil {
		r.Identity = session.Identity{Issuer: i.Issuer, Subject: i.Subject, Name: i.Name, Email: i.Email,
			Groups: i.Groups, ACR: i.Acr, AMR: i.Amr, AuthTime: timeOf(i.AuthTime), UserName: i.UserName, UPN: i.Upn,
			EmailUnverified: i.EmailUnverified, EmailDoubted: i.EmailDoubted, EmailVouched: i.EmailVouched}
	}
	if m.Revoked != nil {
		end := endOf(m.Revoked)
		r.Revoked = &end
	}
	return r, nil
}

// endMessage encodes an end. It shortens long texts and drops invalid UTF-8, so that other nodes learn of the end in
// any case.
func endMessage(e *session.End) *wire.End {
	return &wire.End{Reason: listing.Prefix(string(e.Reason), maxWord), By: listing.Prefix(e.By, maxName),
		Message: listing.Prefix(e.Message, maxText), At: unixNano(e.At)}
}

func checkEnd(m *wire.End) error {
	return cmp.Or(within(maxWord, m.GetReason()), within(maxName, m.GetBy()), within(maxText, m.GetMessage()))
}

func endOf(m *wire.End) session.End {
	return session.End{Reason: session.Reason(m.GetReason()), By: m.GetBy(), Message: m.GetMessage(), At: timeOf(m.GetAt())}
}

func unixNano(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func timeOf(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns)
}
