// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"

	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// MaxOffer is the largest result of Agent.Offer, in bytes.
const MaxOffer = 256 << 10

// maxRecord limits a record, in bytes. Each member has one, and only authorities make members.
const maxRecord = 2 * MaxOffer

// claims is what a member says about itself.
type claims struct {
	Version int64  `json:"version"`
	Name    string `json:"name"`
	Addr    string `json:"addr"`
	Offer   []byte `json:"offer,omitempty"`
	Stopped bool   `json:"stopped,omitempty"` // in order
	Role    string `json:"role,omitempty"`    // only shown to operators; earlier releases have none

	// StopsIfRemoved means that it serves nobody once it knows of its removal, and reports that.
	StopsIfRemoved bool `json:"stops_if_removed,omitempty"`

	// HasStrict means that it has services that stop without a majority, at least in a cluster of three or more.
	HasStrict bool `json:"has_strict,omitempty"`

	// Promise has the IDs of all members at a stop, until this one has caught up after it. See promise.go.
	Promise  []string `json:"promise,omitempty"`
	Passable bool     `json:"passable,omitempty"` // it has served nobody since the promise

	// Leftovers comes with Stopped: see Agent.Leftovers.
	Leftovers []byte `json:"leftovers,omitempty"`
}

// sealed is a record on the disk and between nodes. Its data are claims.
type sealed struct {
	pki.Statement
	// Void withdraws Passable. Any node may set it, because it only makes orders wait.
	Void bool `json:"void,omitempty"`
}

// Record has the verified claims of a member. It is never modified.
type Record struct {
	claims
	id     roster.ID
	stamp  quorum.Stamp
	sealed sealed
}

// MayBePassed reports whether the member has a promise that lets orders pass it over.
func (r Record) MayBePassed() bool { return r.Passable && !r.sealed.Void }

// facts returns what package quorum needs to know of the record.
func (r Record) facts() quorum.Member {
	return quorum.Member{ID: string(r.id), Stamp: r.stamp, Passable: r.MayBePassed(), Promise: r.Promise}
}

// seal makes a record of this node.
func seal(identity *pki.Identity, c claims) (Record, error) {
	data, _ := json.Marshal(c) // strings and numbers: never fails
	signed, err := identity.SignStatement(data)
	if err != nil {
		return Record{}, err
	}
	return sealed{Statement: signed}.open(identity)
}

// open verifies a record.
func (s sealed) open(identity *pki.Identity) (r Record, err error) {
	if s.size() > maxRecord {
		return r, fmt.Errorf("the record is %d bytes, but the limit is %d", s.size(), maxRecord)
	}
	author, err := identity.Author(s.Statement)
	if err != nil {
		return r, err
	}
	r.id = roster.ID(author)
	if err := json.Unmarshal(s.Data, &r.claims); err != nil {
		return r, err
	}
	if r.Version <= 0 || len(r.Offer) > MaxOffer || !isAddress(r.Addr) {
		return r, errors.New("the record has an invalid version, offer, or address")
	}
	sum := sha256.Sum256(s.Data)
	r.sealed = s
	r.stamp = quorum.Stamp{Version: r.Version, Hash: binary.BigEndian.Uint64(sum[:]) &^ 1}
	if s.Void {
		r.stamp.Hash++ // so it replaces the same record without the mark
	}
	return r, nil
}

func (s sealed) size() int { return len(s.Data) + len(s.Certificate) + len(s.Signature) }

func isAddress(text string) bool {
	_, err := netip.ParseAddrPort(text)
	return err == nil && len(text) <= 100 // a zone can have any length
}
