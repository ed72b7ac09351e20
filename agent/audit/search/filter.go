// SPDX-License-Identifier: Apache-2.0

package search

import (
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/internal/session"
)

// filter is a search whose names are resolved, so that it finds a user's records under all names.
type filter struct {
	*api.AuditSearch
	meant     userSet // by Subject
	namesakes userSet // have or had the name in Subject, but are not meant
	alike     userSet // have or had a name that contains Person

	// usedBy has the sessions that used Service, in a search for their ends. Otherwise it is nil.
	usedBy map[session.ID]bool
}

// userSet has users by their subjects.
type userSet map[string][]session.Identity

func (set userSet) add(user session.Identity) {
	if !set.has(user) {
		set[user.Subject] = append(set[user.Subject], user)
	}
}

// has ignores the issuer if the user has none, as in locks and in the records of the first releases.
func (set userSet) has(user session.Identity) bool {
	isSame := func(other session.Identity) bool { return user.Issuer == "" || user.Issuer == other.Issuer }
	return slices.ContainsFunc(set[user.Subject], isSame)
}

// filterFor resolves the names of a search by the session table, and by the people in a trail, which may be nil.
func (s *Searcher) filterFor(q *api.AuditSearch, recorded *people) *filter {
	f := &filter{AuditSearch: q, meant: userSet{}, namesakes: userSet{}, alike: userSet{}}

	if q.Person != "" {
		fits := func(name string) bool { return strings.Contains(strings.ToLower(name), q.Person) }
		holders, former := s.cfg.Node.Resolve(session.Match{Name: q.Person})
		for _, user := range slices.Concat(holders, former, recorded.named(fits, fits)) {
			f.alike.add(user)
		}
	}
	if q.Subject == "" {
		return f
	}

	candidates := s.whoHasHad(q.Subject, recorded)
	best := map[string]claim{} // by issuer
	for _, user := range candidates {
		best[user.Issuer] = max(best[user.Issuer], claimOf(user, q.Subject))
	}
	for _, user := range candidates {
		if claimOf(user, q.Subject) == best[user.Issuer] {
			f.meant.add(user)
		} else {
			f.namesakes.add(user)
		}
	}
	return f
}

// whoHasHad returns the users who have or had a name, with their present names. It can return one twice.
func (s *Searcher) whoHasHad(name string, recorded *people) []session.Identity {
	isSubject := func(subject string) bool { return subject == name }
	isName := func(other string) bool { return strings.EqualFold(other, name) }

	inTrail := recorded.named(isSubject, isName)
	for i, user := range inTrail {
		present, _ := s.cfg.Node.Resolve(session.Match{Issuer: user.Issuer, Subject: user.Subject})
		if len(present) == 1 {
			inTrail[i] = present[0]
		}
	}

	holders, former := s.cfg.Node.Resolve(session.Match{Name: name})
	return slices.Concat(holders, former, inTrail)
}

// claim says how well a name fits a user. As in an order, it means the users with the best claim at each issuer.
type claim int

const (
	claimEarlierName claim = iota
	claimPresentName
	claimSubject
)

func claimOf(user session.Identity, name string) claim {
	switch {
	case user.Subject == name:
		return claimSubject
	case user.HasName(name):
		return claimPresentName
	}
	return claimEarlierName
}

// knowsNames reports whether each name of the search belongs to somebody.
func (f *filter) knowsNames() bool {
	return (f.Subject == "" || len(f.meant) > 0) && (f.Person == "" || len(f.alike) > 0)
}

// selects is api.AuditQuery.Matches with resolved names.
func (f *filter) selects(r *api.AuditRecord) bool {
	rest := f.AuditQuery
	rest.Subject = ""
	if f.Person != "" && r.HasUser(f.alike.has) {
		rest.Person = ""
	}
	if f.usedBy != nil {
		if !f.endsAUse(r) {
			return false
		}
		rest.Service = ""
	}
	return rest.Matches(r) && (f.Subject == "" || r.HasUser(f.isMeant))
}

func (f *filter) isMeant(user session.Identity) bool {
	return f.meant.has(user) || (user.HasName(f.Subject) && !f.namesakes.has(user))
}

// prefilter returns a function that reports whether the filter can select a line.
func (f *filter) prefilter() func(line []byte) bool {
	subjects := slices.AppendSeq(slices.Collect(maps.Keys(f.meant)), maps.Keys(f.alike))
	q := f.AuditQuery
	if f.usedBy != nil {
		q.Service = ""
	}
	return trail.Prefilter(&q, subjects...)
}
