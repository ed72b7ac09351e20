// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
)

// The ID of a resource is a JSON array in base64, with the names that the resource had at its creation: userName and
// externalId, or the displayName of a group. If that ID is taken, an empty string and a number follow.
//
// So a node without the record can still carry out a deactivation, where 404 would tell the client that the user is
// gone. Releases that stored no users gave out the same IDs, and two nodes choose the same ID for one new user.

// maxNamesakes limits the resources that were created with the same names, and are still known.
const maxNamesakes = 100

func encodeID(names ...string) string {
	b, _ := json.Marshal(names) // strings: cannot fail
	return base64.RawURLEncoding.EncodeToString(b)
}

// idOf returns the nth choice for the ID of a new record, from 1.
func idOf(r *directory.Record, n int) string {
	names := []string{r.Name}
	if r.Kind == directory.User {
		names = append(names, r.ExternalID)
	}
	if n > 1 {
		names = append(names, "", strconv.Itoa(n))
	}
	return encodeID(names...)
}

// recordIn returns the record that the ID of a key describes. It refuses other encodings of the same names.
func recordIn(k directory.Key) (r directory.Record, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(k.ID)
	var names []string
	if err != nil || json.Unmarshal(b, &names) != nil || len(names) == 0 {
		return r, false
	}
	r = directory.Record{Key: k, Name: names[0]}
	if k.Kind == directory.User && len(names) > 1 {
		r.ExternalID = names[1]
	}
	n := 1
	if len(names) > 2 {
		n, _ = strconv.Atoi(names[len(names)-1]) // otherwise the ID differs below
	}
	return r, idOf(&r, n) == k.ID && n <= maxNamesakes && label(&r) != "" && isName(r.Name) && isName(r.ExternalID)
}

// isName allows wide spaces and joiners, which many languages need. Control characters have other meanings in cutoffs.
func isName(s string) bool {
	return len(s) <= directory.MaxName && !strings.ContainsFunc(s, unicode.IsControl)
}

// label names a record for people.
func label(r *directory.Record) string { return cmp.Or(r.Name, r.ExternalID) }

func (p *Provisioner) key(kind directory.Kind, id string) directory.Key {
	return directory.Key{Client: p.Name, Kind: kind, ID: id}
}

// lookUp returns the record with a key as this node has it, or else as its ID describes it. The error is errNoResource.
func (p *Provisioner) lookUp(k directory.Key) (directory.Record, error) {
	r, ok := p.records.Get(k)
	if !ok {
		r, ok = recordIn(k)
		ok = ok && (k.Kind == directory.Group || !p.currentTargets(&r).empty())
	}
	if !ok || r.Deleted {
		return r, errNoResource
	}
	return r, nil
}

// claimID gives a new record an ID that no record has. The caller must call release. Only an inactive user takes over
// the locks of an ID: they can be from a first attempt to create that user.
func (p *Provisioner) claimID(ctx context.Context, r *directory.Record, inactive bool) (release func(), err error) {
	for n := 1; n <= maxNamesakes; n++ {
		r.ID = idOf(r, n)
		if release, err = p.acquire(ctx, r.Key); err != nil {
			return nil, err
		}
		if p.namesake(r) != nil { // a request that this one has waited for has created it
			release()
			return nil, errTaken
		}
		if _, taken := p.records.Get(r.Key); !taken && (inactive || len(p.locksOf(r.Key)) == 0) {
			return release, nil
		}
		release()
	}
	return nil, errTaken
}

// namesake returns another record that r would duplicate, or nil. Groups can share a name, and users cannot.
func (p *Provisioner) namesake(r *directory.Record) *directory.Record {
	attribute, value := directory.Name, r.Name
	if value == "" {
		attribute, value = directory.ExternalID, r.ExternalID
	}
	for _, o := range p.records.Find(p.Name, r.Kind, attribute, value) {
		self := r.Version != 0 && o.ID == r.ID
		if !self && !o.Deleted && (r.Kind == directory.User || o.ExternalID == r.ExternalID) {
			return o
		}
	}
	return nil
}
