// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// These steps are what users, thieves and the provider do.

func (e *episode) humans() []*person { return e.people[:len(e.people)-1] }

func (e *episode) signIn(s step) error { return e.newLogin(s, visitor{}) }

// steal signs in without the password.
func (e *episode) steal(s step) error {
	return e.newLogin(s, visitor{cookie: e.began.Add(-5 * time.Second), timeless: s.detail%2 == 1})
}

func (e *episode) newLogin(s step, v visitor) error {
	l := &login{person: pick(e.people, s.who)}
	e.devices[l] = e.newBrowser()
	if l.person.machine || s.how%2 == 1 {
		e.devices[l] = &terminal{site: e.site, laptop: harness.NewLaptop(e.t), machine: l.person.machine}
	}
	return e.authenticate(s, l, signIn, v)
}

func (e *episode) extend(s step) error {
	l := pick(e.live(), s.who)
	if l == nil {
		return errSkipped
	}
	return e.authenticate(s, l, extend, visitor{})
}

func (e *episode) stepUp(s step) error {
	l := pick(e.live(), s.who)
	if l == nil || l.strong || l.person.machine {
		return errSkipped
	}
	if b, ok := e.devices[l].(*browser); ok {
		e.copies = append(e.copies, &browser{site: e.site, cookies: maps.Clone(b.cookies)})
	}
	return e.authenticate(s, l, stepUp, visitor{})
}

// authenticate takes a device to the provider, and checks whether it gets a session.
func (e *episode) authenticate(s step, l *login, why purpose, v visitor) error {
	p, c, stolen := l.person, l.person.claims, !v.cookie.IsZero()
	v.subject, v.nameless = p.subject, s.detail%3 == 1
	if v.nameless {
		c.address = ""
	}
	n := e.at(s, "%s: %s %v, %T, %+v, without max_age: %t", s.action, p.subject, l.ids, e.devices[l], c, v.timeless)
	if !stolen { // providers count whole seconds
		time.Sleep(time.Until(e.lastOrder.Add(time.Second).Truncate(time.Second)))
	}
	id, err := e.devices[l].authenticate(n, why, v)
	locked := e.meetLocks(p, c)
	switch {
	case probe.StateOf(err) == probe.Hangs:
		return fmt.Errorf("the sign-in of %s hangs: %w", p.subject, err)
	case err == nil && locked:
		return fmt.Errorf("%s is locked out, and has got a session", p.subject)
	case err == nil && stolen && p.needsProof:
		return fmt.Errorf("%s is back without a new authentication", p.subject)
	case err != nil && (locked || stolen && (p.needsProof || e.mayNeedProof(p, c))):
		e.spreading = locked
		return nil
	case err != nil:
		return fmt.Errorf("%s is refused: %w", p.subject, err)
	}
	if why == signIn {
		e.logins = append(e.logins, l)
	}
	l.ids, l.strong = append(l.ids, id), l.strong || why == stepUp
	l.node = slices.Index(e.Nodes, n)
	l.lost = false
	l.learn(c)
	return nil
}

func (e *episode) signOut(s step) error {
	l := pick(e.live(), s.who)
	if l == nil {
		return errSkipped
	}
	e.end(selection{login: l})
	l.person.needsProof = l.person.needsProof || !l.person.machine
	err := e.devices[l].signOut(e.at(s, "%s signs out of %s", l.person.subject, l.id()))
	e.lastOrder = time.Now()
	return err
}

func (e *episode) newAddress() string {
	address := fmt.Sprintf("address-%d%03d@corp.test", e.episodes, len(e.addresses)) // one number, so none is a typo
	e.addresses = append(e.addresses, address)
	return address
}

// rename gives a person a new address. The old one may pass to a colleague.
func (e *episode) rename(s step) error {
	p, heir := pick(e.humans(), s.who), pick(e.humans(), s.how)
	if p.deactivation != nil || heir.deactivation != nil {
		return errSkipped
	}
	old := p.address
	err := e.setAddress(s, p, e.newAddress())
	if err == nil && heir != p && !slices.Contains(heir.addresses, old) {
		err = e.setAddress(s, heir, old)
	}
	return err
}

func (e *episode) setAddress(s step, p *person, address string) error {
	p.address, p.everRenamed = address, true
	e.tellProvider(p)
	return e.patch(e.at(s, "%s gets %s", p.subject, address), e.users[p], "replace", "userName", address)
}

func (e *episode) swapGroup(s step) error {
	p := pick(e.humans(), s.who)
	p.member = !p.member
	e.at(s, "%s is in the group: %t", p.subject, p.member)
	e.tellProvider(p)
	return nil
}

func (e *episode) tellProvider(p *person) {
	a := account{p.address, []string{"staff"}}
	if p.member {
		a.groups = append(a.groups, e.group)
	}
	e.provider.accounts.Store(p.subject, a)
}

// revalidate makes the agents ask the provider about all sessions. A directory does that by a change of groups.
func (e *episode) revalidate(s step) error {
	n, live := e.at(s, "revalidate"), slices.DeleteFunc(e.live(), func(l *login) bool { return l.lost })
	for _, l := range live {
		c := l.person.claims
		if l.address == "" { // the refresh token has the scopes of the sign-in
			c.address = ""
		}
		l.learn(c)
	}
	for _, l := range live {
		e.meetLocks(l.person, l.claims)
	}
	e.spreading = true
	for _, p := range e.humans() {
		if err := e.patch(n, e.users[p], "remove", "groups", []any{}); err != nil {
			return err
		}
	}
	return nil
}
