// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/cluster"
)

// Source has the present Catalog. It is safe for concurrent use.
type Source struct {
	self   func() Member
	others func() []cluster.Offer

	stale    atomic.Bool
	building sync.Mutex // held while the fields below are made anew, so that Get never returns a stale catalog
	catalog  *Catalog
	decoded  map[string]decoded // by the ID of the member
}

type decoded struct {
	data  []byte
	offer *Offer
}

// NewSource returns a Source. Get calls the functions after each change. They must not call Get.
func NewSource(self func() Member, others func() []cluster.Offer) *Source {
	s := &Source{self: self, others: others, catalog: &Catalog{}}
	s.Changed()
	return s
}

// Changed notes that a member or its offer has changed. It does not block.
func (s *Source) Changed() { s.stale.Store(true) }

// Get returns the catalog.
func (s *Source) Get() *Catalog {
	s.building.Lock()
	defer s.building.Unlock()
	if !s.stale.Swap(false) {
		return s.catalog
	}
	members, earlier := []Member{s.self()}, s.decoded
	s.decoded = map[string]decoded{}
	for _, o := range s.others() {
		d := earlier[o.ID]
		if !bytes.Equal(d.data, o.Data) {
			d = decoded{o.Data, decode(o.Data)}
		}
		s.decoded[o.ID] = d
		members = append(members, Member{o.ID, o.Name, o.Reachable, d.offer})
	}
	slices.SortStableFunc(members[1:], func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	s.catalog = newCatalog(members, s.catalog.rules)
	return s.catalog
}
