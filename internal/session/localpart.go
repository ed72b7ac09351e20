// SPDX-License-Identifier: Apache-2.0

package session

import (
	"slices"
	"strings"
)

// countDomain adds n to the number of subjects and present names with the domain of a subject or a folded name, if it
// has one.
func (people *population) countDomain(name string, n int32) {
	_, domain, isAddress := strings.Cut(name, "@")
	if !isAddress {
		return
	}

	people.domains[domain] += n
	if people.domains[domain] == 0 {
		delete(people.domains, domain)
	}
}

// LiveWithLocalPart returns the people with a live session whose address, user name or subject is a name, an "@" and any
// domain. Letter case does not matter, except that a subject must have the name as given or in lower case: a second index
// of subjects would cost too much memory. The cost grows with the number of domains, not with that of people.
func (t *Table) LiveWithLocalPart(name string) (list []Identity) {
	t.mu.Lock()
	defer t.mu.Unlock()

	found := map[*person]bool{}
	for _, people := range t.people {
		for domain := range people.domains {
			for _, p := range people.holders(name+"@"+domain, userName, heldNow) {
				found[p] = true
			}
			for _, local := range []string{name, strings.ToLower(name)} {
				if p := people.bySubject[local+"@"+domain]; p != nil {
					found[p] = true
				}
			}
		}
	}

	for p := range found {
		if p.live > 0 {
			list = append(list, p.identity())
		}
	}
	slices.SortFunc(list, comparePeople)
	return list
}
