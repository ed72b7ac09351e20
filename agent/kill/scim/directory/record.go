// SPDX-License-Identifier: Apache-2.0

package directory

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"time"
)

// Limits on records.
const (
	MaxName    = 512 // bytes of a name or an external ID
	MaxEmails  = 8
	maxFormer  = 8        // values of each attribute
	maxRecord  = 32 << 10 // bytes of JSON
	maxAhead   = 366 * 24 * time.Hour
	keepDelete = 180 * 24 * time.Hour // longer than a node can be away: its certificate lasts 90 days
)

// Kind is the resource type of a record.
type Kind string

// Kinds of records.
const (
	User  Kind = "User"
	Group Kind = "Group"
)

// Attribute is an attribute that identifies a user or a group.
type Attribute string

// Attributes that identify.
const (
	Name       Attribute = "name"
	ExternalID Attribute = "external_id"
	// Subject occurs only in Record.Former: a person who was signed in with a name when the user gave it up.
	Subject Attribute = "subject"
)

// Key names a record.
type Key struct {
	Client string `json:"client"`
	Kind   Kind   `json:"kind"`
	ID     string `json:"id"`
}

// Record is a user or a group. Do not modify the slices of a Record that a Directory has returned.
type Record struct {
	Key
	Name       string   `json:"name,omitempty"` // userName, or the displayName of a group
	ExternalID string   `json:"external_id,omitempty"`
	Former     []Former `json:"former,omitempty"` // sessions can still have these names
	Profile    Profile  `json:"profile,omitzero"`
	Inactive   bool     `json:"inactive,omitempty"`
	Deleted    bool     `json:"deleted,omitempty"`
	// Created and Version are nanoseconds since 1970. Version grows with each change. Zero: the record is not stored.
	Created int64 `json:"created"`
	Version int64 `json:"version"`
}

// Profile has the attributes of a user that have no effect on access. Clients look users up by them.
type Profile struct {
	DisplayName string  `json:"display_name,omitempty"`
	GivenName   string  `json:"given_name,omitempty"`
	FamilyName  string  `json:"family_name,omitempty"`
	Emails      []Email `json:"emails,omitempty"`
}

// Email is an address of a user, with the names of RFC 7643.
type Email struct {
	Value   string `json:"value"`
	Type    string `json:"type,omitempty"`
	Primary bool   `json:"primary,omitempty"`
}

// Former is an earlier value of an attribute.
type Former struct {
	Attribute Attribute `json:"attribute"`
	Value     string    `json:"value"`
	Version   int64     `json:"version"` // the last one with this value
}

// sum returns the hash of a key. Its first byte is the bucket of the record.
func (k Key) sum() [sha256.Size]byte { return sha256.Sum256(encode(k)) }

func encode(v any) []byte {
	b, _ := json.Marshal(v) // strings and numbers: cannot fail
	return b
}

func hashOf(encoded []byte) uint64 {
	sum := sha256.Sum256(encoded)
	return binary.BigEndian.Uint64(sum[:])
}

// check returns an error for a record that no honest node makes. A version from the far future could not be replaced.
func (r *Record) check(now time.Time) error {
	switch {
	case r.Kind != User && r.Kind != Group, r.ID == "", r.Version <= 0:
		return errors.New("a record is missing its kind, ID, or version")
	case r.Version > now.Add(maxAhead).UnixNano():
		return errors.New("a record is dated far in the future; compare the clocks with curfew nodes")
	case len(r.Name) > MaxName, len(r.ExternalID) > MaxName, len(r.Profile.Emails) > MaxEmails:
		return errors.New("a record's name is too long, or it has too many addresses")
	}
	return nil
}

func (r *Record) expired(now time.Time) bool {
	return r.Deleted && r.Version < now.Add(-keepDelete).UnixNano()
}

// merge returns the newer of two records with one key, and keeps the names of the other as former ones. So a rename
// that loses against a change at another node still counts for a deactivation. The order of a and b does not matter.
func merge(a, b Record) Record {
	former := slices.Concat(a.Former, b.Former)
	a.Former, b.Former = nil, nil
	if a.Version < b.Version || a.Version == b.Version && bytes.Compare(encode(a), encode(b)) < 0 {
		a, b = b, a
	}
	former = append(former, Former{Name, b.Name, b.Version}, Former{ExternalID, b.ExternalID, b.Version})
	slices.SortFunc(former, func(x, y Former) int {
		return cmp.Or(cmp.Compare(y.Version, x.Version),
			cmp.Compare(x.Attribute, y.Attribute), cmp.Compare(x.Value, y.Value))
	})
	seen := map[Former]bool{{Attribute: Name, Value: a.Name}: true, {Attribute: ExternalID, Value: a.ExternalID}: true}
	room := map[Attribute]int{Name: maxFormer, ExternalID: maxFormer, Subject: maxFormer}
	for _, f := range former {
		value := Former{Attribute: f.Attribute, Value: f.Value}
		if f.Value != "" && len(f.Value) <= MaxName && !seen[value] && room[f.Attribute] > 0 {
			seen[value] = true
			room[f.Attribute]--
			a.Former = append(a.Former, f)
		}
	}
	return a
}
