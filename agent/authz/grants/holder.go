// SPDX-License-Identifier: Apache-2.0

package grants

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// holderOf returns the person whom a request names, if the caller may give the grant to that person.
func (k *Keeper) holderOf(req api.GrantRequest, by api.Caller) (session.Identity, error) {
	if !isRoot(by) && !slices.Contains(by.MayGive, req.Name) { // a taker learns nothing about others
		if isNamed(by.User, req) {
			return *by.User, nil
		}
		return session.Identity{}, k.forbid(by, rightGive, req.Name, "you can only take "+req.Name+" for yourself",
			"to do that, use the name "+shell.Quote(safeName(by.User)))
	}

	sessions := slices.DeleteFunc(k.sessionsOf(req.Who), func(s session.Session) bool {
		return !isNamed(&s.Identity, req)
	})
	if len(sessions) == 0 {
		return session.Identity{}, k.nobody(req)
	}

	holder := sessions[0].Identity.Names()
	if slices.ContainsFunc(sessions, func(s session.Session) bool { return !samePerson(&s.Identity, &holder) }) {
		return session.Identity{}, ambiguous(req.Who, sessions)
	}

	isOwn := func(s session.Session) bool { return belongsTo(&s, by.User) }
	if !isRoot(by) && slices.ContainsFunc(sessions, isOwn) && !slices.Contains(by.MayTake, req.Name) {
		return session.Identity{}, k.forbid(by, rightTake, req.Name, "you can only give "+req.Name+" to others",
			"send the command to someone else who can give it")
	}
	return holder, nil
}

// isNamed goes by the subject and the verified address. People can choose their other names.
func isNamed(user *session.Identity, req api.GrantRequest) bool {
	hasName := user.Subject == req.Who || sameAddress(user.Verified().Email, req.Who)
	return hasName && (req.Issuer == "" || req.Issuer == user.Issuer)
}

// sameAddress ignores only the case of ASCII letters. Unicode would also take the Kelvin sign for a k.
func sameAddress(a, b string) bool { return a != "" && len(a) == len(b) && strings.EqualFold(a, b) }

func safeName(user *session.Identity) string { return cmp.Or(user.Verified().Email, user.Subject) }

// belongsTo also counts a session at another provider with the same address, and one that the person has created.
func belongsTo(s *session.Session, user *session.Identity) bool {
	return samePerson(&s.Identity, user) || samePerson(s.Creator, user) || sameAddress(s.Identity.Email, user.Email)
}

// sessionsOf returns the live sessions of all people with a name of any kind. It can return a session twice.
func (k *Keeper) sessionsOf(name string) (list []session.Session) {
	byName, _ := k.cfg.Table.Resolve(session.Match{Name: name})
	byAddress, _ := k.cfg.Table.Resolve(session.Match{Email: name}) // somebody's subject must not hide them

	for _, user := range slices.Concat(byName, byAddress) {
		for _, e := range k.cfg.Table.Select(session.Selector{Issuer: user.Issuer, Subject: user.Subject}, false) {
			list = append(list, e.Session)
		}
	}
	return list
}

// nobody explains why a request names no person, and suggests names that would work.
func (k *Keeper) nobody(req api.GrantRequest) error {
	e := &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("no one named %q is signed in", req.Who),
		Hint: "have the user sign in first, and identify them by subject or verified email address"}

	similar := k.sessionsOf(req.Who)
	switch {
	case len(similar) > 0 && req.Issuer != "":
		e.Message += " at " + req.Issuer
		e.Hint = "did you mean: " + exactNames(similar)
		return e
	case len(similar) > 0:
		e.Message = fmt.Sprintf("%q is not a subject or verified email address, "+
			"so anyone could have chosen that name", req.Who)
	}
	for _, name := range k.cfg.Orders.Near(req.Who) {
		similar = append(similar, k.sessionsOf(name)...)
	}

	if len(similar) > 0 {
		names := distinct(similar, func(user *session.Identity) string { return shell.Quote(safeName(user)) })
		e.Hint = "signed-in users with a similar name: " + names +
			"; to be sure, ask the user for the command shown when they were refused"
	}
	return e
}

func ambiguous(name string, sessions []session.Session) error {
	return &api.Error{Code: api.CodeBadRequest, Message: fmt.Sprintf("multiple users are named %q", name),
		Hint: "specify one of them: " + exactNames(sessions)}
}

func exactNames(sessions []session.Session) string {
	return distinct(sessions, func(user *session.Identity) string {
		return shell.Quote(user.Subject) + " --issuer " + shell.Quote(user.Issuer)
	})
}

// distinct lists the first few people of some sessions.
func distinct(sessions []session.Session, describe func(*session.Identity) string) string {
	var names []string
	for _, s := range sessions {
		names = append(names, describe(&s.Identity))
	}
	slices.Sort(names)
	return listing.FirstFew(slices.Compact(names), ", ")
}
