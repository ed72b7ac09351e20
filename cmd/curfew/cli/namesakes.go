// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// This file tells apart the people in a list who have the same name at different providers. It does not clean
// text for terminals. The dashboard does the same in label.js.

// Namesakes has the issuers of each name in a list.
type Namesakes map[string][]string

// Add notes a person. It ignores an empty issuer, as in old audit records.
func (x Namesakes) Add(name, issuer string) {
	if issuer != "" && !slices.Contains(x[name], issuer) {
		x[name] = append(x[name], issuer)
	}
}

// Suffix returns a text such as " at idp.example" for a person with a namesake, and "" for all others. It has the
// whole issuer only if the host is not enough.
func (x Namesakes) Suffix(name, issuer string) string {
	if issuer == "" || len(x[name]) < 2 {
		return ""
	}
	for _, other := range x[name] {
		if other != issuer && host(other) == host(issuer) {
			return " at " + strings.TrimPrefix(issuer, "https://")
		}
	}
	return " at " + host(issuer)
}

// host returns the host of an issuer, or all of an issuer that is no URL.
func host(issuer string) string {
	_, rest, _ := strings.Cut(issuer, "://")
	name, _, _ := strings.Cut(rest, "/")
	return cmp.Or(name, issuer)
}

// AddConnection notes the user of a connection.
func (x Namesakes) AddConnection(c api.ConnectionInfo) { x.Add(cmp.Or(c.User, c.Subject), c.Issuer) }

// User returns the name of the user of a connection, with its suffix.
func (x Namesakes) User(c api.ConnectionInfo) string {
	name := cmp.Or(c.User, c.Subject)
	return name + x.Suffix(name, c.Issuer)
}

// NamesakesInSessions returns the index of the users of sessions.
func NamesakesInSessions(list []api.SessionInfo) Namesakes {
	x := Namesakes{}
	for _, s := range list {
		x.Add(s.Identity.Label(), s.Identity.Issuer)
	}
	return x
}

// NamesakesInLocks returns the index of the users of locks.
func NamesakesInLocks(list []api.Lock) Namesakes {
	x := Namesakes{}
	for _, l := range list {
		for _, u := range l.Users {
			x.Add(u.Label(), u.Issuer)
		}
	}
	return x
}

// Target returns the target of a lock. Only a lock on one person gets a suffix, not one on a name or a group.
func (x Namesakes) Target(l *api.Lock) string {
	if l.Subject != "" || l.Group != "" || len(l.Users) == 0 {
		return l.Target()
	}
	return l.Target() + x.Suffix(l.Target(), l.Users[0].Issuer)
}
