// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// A visit is the oracle's own note of a connection. The user was certainly connected from loggedIn to lastAnswer, and
// certainly not before tried, or from gone on. A time that is not known is zero.
type visit struct {
	user                              *user
	service                           string
	tried, loggedIn, lastAnswer, gone time.Time
}

// visitorsBook is the truth about who was connected when.
type visitorsBook struct {
	visits []*visit
	pauses []time.Time // moments at which a user had just left
	// troubledUntil is the end of the last change after which a search may warn.
	troubledUntil time.Time
}

// noteVisit must come before the user tries to connect.
func (u *user) noteVisit(service string) *visit {
	v := &visit{user: u, service: service, tried: time.Now()}
	u.site.book.visits = append(u.site.book.visits, v)
	return v
}

// follow notes that a login has worked, and each later answer of the server.
func (v *visit) follow(c *connection) {
	v.loggedIn = time.Now()

	ping := c.ping
	c.ping = func() error {
		sent := time.Now()
		err := ping()
		if err == nil {
			v.lastAnswer = sent
		}
		return err
	}
}

type listedAccess struct{ Subject, Service, Ended string }

// accessList is what curfew audit accesses prints.
type accessList struct {
	Accesses []listedAccess
	Notices  []struct{ Kind string }
	printed  result
}

func (n *node) accesses(flags string) (list accessList, err error) {
	list.printed = n.run("curfew audit accesses -o json " + flags)
	err = json.Unmarshal([]byte(list.printed.stdout), &list)
	return list, cmp.Or(list.printed.err(), err)
}

// leave closes the user's connections, and waits until the nodes have noticed that.
func (u *user) leave() {
	s := u.site
	u.hangUp()

	isOver := func(v *visit) bool { return v.user != u || !v.gone.IsZero() }
	visits := slices.DeleteFunc(slices.Clone(s.book.visits), isOver)
	if len(visits) == 0 || s.outdated {
		return
	}

	hasLeft := func() error {
		list, err := s.first().accesses("--since now --subject " + u.subject)
		isOpen := slices.ContainsFunc(list.Accesses, func(a listedAccess) bool { return a.Ended == "open" })
		isUnsure := !isOpen && len(list.Notices) > 0
		return cmp.Or(err, unless(len(list.Accesses) == 0 || isUnsure, "%s has left, but %s", u.name, list.printed))
	}
	if !slices.Contains(s.history, "readdress") {
		s.await("an access ends with its connections", hasLeft)
	} else if hasLeft() != nil { // a close cannot reach a node's earlier address
		return
	}

	now := time.Now()
	for _, v := range visits {
		v.gone = now
	}
	s.book.pauses = append(s.book.pauses, now)
}

// judgeTrail asks who was connected at some moments since a time, and at some of the site's whole life.
func (s *site) judgeTrail(since time.Time) {
	if s.outdated {
		return
	}
	for _, u := range s.killed {
		u.leave()
	}

	random := rand.New(rand.NewPCG(s.seed, uint64(2+len(s.history)))) // the site's own choices stay the same
	after := func(t time.Time) time.Time { return t.Add(time.Duration(random.Int64N(int64(time.Since(t))))) }
	first := s.book.visits[0]

	// Pauses and visits are too short to be met by chance.
	moments := []time.Time{after(since), after(first.tried), pick(random, s.book.pauses), pick(random, s.book.visits).tried}
	if i := slices.IndexFunc(s.book.pauses, since.Before); i >= 0 {
		moments = append(moments, s.book.pauses[i])
	}
	for _, at := range moments {
		s.judgeMoment(pick(random, s.nodes), at, nil)
	}

	s.judgeMoment(pick(random, s.nodes), cmp.Or(first.loggedIn, first.tried), first.user) // she may have a new name
}

// judgeMoment requires that a search names exactly the users of a moment, or warns with a cause. If only is not nil, it
// asks for that user by her present name.
func (s *site) judgeMoment(n *node, at time.Time, only *user) {
	flags := fmt.Sprintf("--since %s --until %s", at.Format(time.RFC3339Nano), at.Add(1).Format(time.RFC3339Nano))
	if only != nil {
		flags += " --subject " + only.name
	}

	var list accessList
	s.await("all nodes answer a search", func() (err error) {
		list, err = n.accesses(flags)
		return err
	})

	for _, notice := range list.Notices {
		// The record of a gap can come an hour after the disk was full.
		hasCause := at.Before(s.book.troubledUntil) || (notice.Kind == "gap" && slices.Contains(s.history, "full-disk"))
		hasCause = hasCause || (notice.Kind == "unknown-person" && only != nil && only.hasUnseenName(n))
		s.expect("ordinary use gives no warning", unless(hasCause, "%s", list.printed))
	}
	if len(list.Notices) > 0 {
		return
	}

	for _, v := range s.book.visits {
		wasThere := !at.Before(v.loggedIn) && !at.After(v.lastAnswer)
		if wasThere && (only == nil || only == v.user) {
			s.expect("a search names all who were connected", unless(slices.ContainsFunc(list.Accesses, v.isLike),
				"%s was on %s, but %s", v.user.name, v.service, list.printed))
		}
	}

	for _, a := range list.Accesses {
		explains := func(v *visit) bool {
			return v.isLike(a) && !at.Before(v.tried) && (v.gone.IsZero() || at.Before(v.gone))
		}
		s.expect("a search names nobody else", unless(slices.ContainsFunc(s.book.visits, explains),
			"%s was not on %s, but %s", a.Subject, a.Service, list.printed))
	}
}

// isLike reports whether an access has the visit's user and service. A node records its own ssh without its name.
func (v *visit) isLike(a listedAccess) bool {
	return a.Subject == v.user.subject && (a.Service == v.service || strings.HasPrefix(v.service, a.Service+"."))
}
