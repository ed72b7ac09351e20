// SPDX-License-Identifier: Apache-2.0

package session

import (
	"net/netip"
	"time"
)

// contents has the sessions and cutoffs of a table, and the indexes of them. Guarded by Table.mu.
type contents struct {
	byID         map[ID]*entry
	byKey        keyIndex
	byAddr       map[netip.Addr]map[*entry]bool
	byCredential map[Credential]*entry
	supersededBy map[ID]*entry
	people       map[string]*population // by issuer
	created      map[*entry]bool        // live sessions with a Creator
	overdue      map[ID]time.Duration   // see Session.OverdueAfter
	steppedOver  map[ID]bool            // suspended because of ClockSteps
	due          dueQueue
	sids         sids
	live         int
	attached     int // connections

	digest  Digest
	leaves  [1 << 16]*entry // the first of each leaf of digest: see entry.next
	cutoffs cutoffs
	backlog backlog
	issuers map[string]issuerFacts
}

func newContents() contents {
	return contents{
		byID:         map[ID]*entry{},
		byKey:        newKeyIndex(),
		byAddr:       map[netip.Addr]map[*entry]bool{},
		byCredential: map[Credential]*entry{},
		supersededBy: map[ID]*entry{},
		people:       map[string]*population{},
		created:      map[*entry]bool{},
		overdue:      map[ID]time.Duration{},
		steppedOver:  map[ID]bool{},
		sids:         newSIDs(),
		cutoffs: cutoffs{byScope: map[cutoffScope][]*storedCutoff{}, locks: map[*storedCutoff]bool{},
			grants: map[*storedCutoff]bool{}},
		issuers: map[string]issuerFacts{},
	}
}
