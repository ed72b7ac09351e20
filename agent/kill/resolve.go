// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"errors"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Matcher returns a function that reports whether a match means a session: directly, or by a name of its user.
func (x *Executor) Matcher(who session.Match) func(*session.Session) bool {
	people, _ := x.Table.Resolve(who)
	return func(s *session.Session) bool { return who.Matches(s) || matchesAs(who, people, s) }
}

// named returns the session that a match with an ID means. An application can name a session that was extended since.
func (x *Executor) named(who session.Match) (s session.Session, ok bool) {
	s, _, err := x.Table.Continued(who.ID)
	if errors.Is(err, session.ErrNotFound) {
		return s, false
	}

	who.ID = s.ID
	return s, x.Matcher(who)(&s)
}

// matchesAs reports whether a session matches, with one of some people in the place of the names in who.
func matchesAs(who session.Match, people []session.Identity, s *session.Session) bool {
	return slices.ContainsFunc(people, func(i session.Identity) bool {
		who.Issuer, who.Subject, who.Name, who.Email = i.Issuer, i.Subject, "", ""
		return who.Matches(s)
	})
}

// usersOf returns the users whom a kill names.
func usersOf(req api.KillRequest) session.Match {
	if req.Issuer != "" {
		return session.Match{Issuer: req.Issuer, Subject: req.Subject}
	}
	return session.Match{Name: req.Subject}
}

// createdFor selects the sessions that administrators created under the names in some matches. Such sessions have an
// issuer of their own and no address, so the matches themselves miss them, although a kill of the same name would not.
func (x *Executor) createdFor(matches []session.Match) (created []session.Match) {
	for _, who := range matches {
		if who.SID != "" || !who.ID.IsZero() || who.Unnamed {
			continue
		}

		names := slices.DeleteFunc([]string{who.Subject, who.Name, who.Email}, func(name string) bool { return name == "" })
		if len(names) > 1 {
			// Several names only select a user who has them all.
			if people, _ := x.Table.Resolve(who); len(people) == 0 {
				continue
			}
		}

		for _, name := range names {
			isCovered := who == session.Match{Name: name} // at any issuer
			if !isCovered {
				created = append(created, session.Match{Issuer: session.MethodControl, Name: name})
			}
		}
	}
	return created
}

// namedPeople returns the known people of a kill that selects by their name alone.
func (r *run) namedPeople() []session.Identity {
	req := r.Params
	if req.Subject == "" || req.Selectors() != (api.KillRequest{Issuer: req.Issuer, Subject: req.Subject}) {
		return nil
	}

	people, _ := r.Table.Resolve(usersOf(req))
	return r.withPrograms(people, req)
}

// cutoffs returns the cutoffs of an order, with the other fields of as. The zero Match stands for everybody. A name gets
// a cutoff for each of its known owners. One more holds the name itself, for owners that are still unknown here.
func (x *Executor) cutoffs(who session.Match, as session.Cutoff) []session.Cutoff {
	cutoff := func(issuer, subject, sid string) []session.Cutoff {
		as.SetIssuer(issuer)
		as.Subject = subject
		as.SID = sid
		return []session.Cutoff{as}
	}
	sid := ""
	if who.Unnamed {
		sid = session.UnnamedSID
	}

	switch {
	case who.SID != "":
		return cutoff(who.Issuer, "", who.SID)
	case who.Email == "" && who.Name == "":
		return cutoff(who.Issuer, who.Subject, sid)
	}
	var list []session.Cutoff
	people, spared := x.Table.Resolve(who)
	switch {
	case who.Subject != "" || who.Email != "" && who.Name != "": // no cutoff has two conditions
	case who.Unnamed && len(people) > 0: // this stands for a single session, whose owner is now known
	case who.Email != "":
		list = cutoff(who.Issuer, session.Except(session.EmailSubject(who.Email), spared), sid)
	case who.Issuer != "" || len(spared) > 0:
		list = cutoff(who.Issuer, session.Except(session.NameSubject(who.Name), spared), "")
	default: // in all releases, this covers the people who have the name as their subject
		list = cutoff("", who.Name, "")
		people = slices.DeleteFunc(people, func(i session.Identity) bool { return i.Subject == who.Name })
	}
	for _, i := range people {
		list = append(list, cutoff(i.Issuer, i.Subject, sid)...)
	}
	return list
}

// successor returns the ID of the live session that has taken over from the session with an ID or prefix, as an
// extension does. Otherwise it returns its argument.
func (x *Executor) successor(prefix string) string {
	if old, _, err := x.Table.Get(prefix); err == nil && old.Ended != nil {
		if s, _, err := x.Table.Continued(old.ID); session.NotEnded(err) {
			return s.ID.String()
		}
	}
	return prefix
}

// findElsewhere is Members.FindSessions. Older nodes ignore an issuer, and take the former owner of a name for its
// owner. In those cases it keeps only the sessions that this node knows to be meant. The cutoffs end the others.
func (x *Executor) findElsewhere(ctx context.Context, req api.KillRequest, end session.End,
	found int) ([]session.ID, []string) {
	who := usersOf(req)
	req.Issuer = ""
	if req.Node != "" { // older nodes ignore the node, but have no service with this name
		req.Service = api.ServiceAt(req.Service, req.Node)
	}
	ids, silent := x.Members.FindSessions(ctx, req, end, found)
	people, spared := x.Table.Resolve(who)
	if who.Issuer == "" && len(spared) == 0 {
		return ids, silent
	}
	return slices.DeleteFunc(ids, func(id session.ID) bool {
		s, _, err := x.Table.Get(id.String())
		return err != nil || !matchesAs(who, people, &s)
	}), silent
}

// Match returns the live sessions that a request matches on this node.
func (x *Executor) Match(req api.KillRequest) ([]session.ID, error) {
	sel, whereErr, err := x.selector(req)
	if err != nil {
		return nil, err
	}
	ids := x.Table.SelectIDs(sel)
	if err := whereErr(); err != nil {
		return nil, err
	}
	return ids, nil
}

func union(a, b []session.ID) []session.ID {
	if len(b) == 0 {
		return a
	}
	seen := make(map[session.ID]bool, len(a))
	for _, id := range a {
		seen[id] = true
	}
	for _, id := range b {
		if !seen[id] {
			seen[id] = true
			a = append(a, id)
		}
	}
	return a
}
