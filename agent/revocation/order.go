// SPDX-License-Identifier: Apache-2.0

package revocation

import (
	"cmp"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// All orders take one way: cutoffs says whom they mean, raise ends those sessions on all nodes, and
// session.Table.EndedBy says what has ended.

// carryOut carries out an order of another system, and returns how many sessions it has ended here. as has the End, and
// says how long the order lasts.
func (r *Revoker) carryOut(who session.Match, as session.Cutoff) (_ int, err error) {
	as.Before, as.End.At = session.OriginTime(r.Clock.Boot()), cmp.Or(as.End.At, r.Clock.Wall())
	if who.ID.IsZero() {
		err = r.raise(r.cutoffs(who, as)...)
	} else {
		err = r.endByID(who, as.End)
	}
	ended, storeErr := r.Table.EndedBy(as.End)
	earlier := func(e session.Ended) bool { return e.At < session.Instant(as.Before) } // a message can name several users
	return len(slices.DeleteFunc(slices.Clone(ended), earlier)), errors.Join(err, storeErr)
}

func (r *Revoker) endByID(who session.Match, end session.End) error {
	s, _, err := r.Table.Continued(who.ID) // an application can name a session that was extended since
	if errors.Is(err, session.ErrNotFound) {
		return nil
	}
	who.ID = s.ID
	if people, _ := r.Table.Resolve(who); !who.Matches(&s) && !matchesAs(who, people, &s) {
		return nil
	}
	_, err = r.Table.End(s.ID, end) // the table tells the other nodes
	if r.Cluster == nil {
		return unlessEnded(err)
	}
	// The order can pass over a node that has extended the session, also one that has ended here.
	return errors.Join(unlessEnded(err), r.endExtensions(s.ID))
}

// endExtensions makes all nodes end the extensions of an ended session.
func (r *Revoker) endExtensions(id session.ID) error {
	if w, ok := r.Table.ExtensionsCutoff(id); ok {
		return r.raise(w)
	}
	return nil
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

// cutoffs returns the cutoffs of an order, with the other fields of as. The zero Match stands for everybody. A name gets
// a cutoff for each of its known owners. One more holds the name itself, for owners that are still unknown here.
func (r *Revoker) cutoffs(who session.Match, as session.Cutoff) []session.Cutoff {
	cutoff := func(issuer, subject, sid string) []session.Cutoff {
		as.Issuer, as.Subject, as.SID = issuer, subject, sid
		return []session.Cutoff{as}
	}
	switch {
	case who.Unnamed:
		return cutoff(who.Issuer, who.Subject, session.UnnamedSID)
	case who.SID != "":
		return cutoff(who.Issuer, "", who.SID)
	case who.Email == "" && who.Name == "":
		return cutoff(who.Issuer, who.Subject, "")
	}
	var list []session.Cutoff
	people, spared := r.Table.Resolve(who)
	switch {
	case who.Subject != "" || who.Email != "" && who.Name != "": // no cutoff has two conditions
	case who.Email != "":
		list = cutoff(who.Issuer, session.Except(session.EmailSubject(who.Email), spared), "")
	case who.Issuer != "" || len(spared) > 0:
		list = cutoff(who.Issuer, session.Except(session.NameSubject(who.Name), spared), "")
	default: // in all releases, this covers the people who have the name as their subject
		list = cutoff("", who.Name, "")
		people = slices.DeleteFunc(people, func(i session.Identity) bool { return i.Subject == who.Name })
	}
	for _, i := range people {
		list = append(list, cutoff(i.Issuer, i.Subject, "")...)
	}
	return list
}

// raisedAtOnce limits the goroutines of an order.
const raisedAtOnce = 256

// raise puts cutoffs in force on all nodes. It raises them side by side, so that no connection waits for the disk.
func (r *Revoker) raise(list ...session.Cutoff) error {
	var raising errgroup.Group
	raising.SetLimit(raisedAtOnce)
	for _, w := range list {
		raising.Go(func() (err error) {
			if r.Cluster != nil {
				_, err = r.Cluster.Raise(w)
			} else {
				_, _, err = r.Table.Raise(w)
			}
			return err
		})
	}
	return raising.Wait()
}
