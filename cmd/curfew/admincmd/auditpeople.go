// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"slices"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/session"
)

// auditedPeople has the users in the results of a search, by their labels.
type auditedPeople map[string][]session.Identity

func (p auditedPeople) add(users ...session.Identity) {
	for _, user := range users {
		isSame := func(other session.Identity) bool { return other.Subject == user.Subject && other.Issuer == user.Issuer }
		if user.Subject != "" && !slices.ContainsFunc(p[user.Label()], isSame) {
			p[user.Label()] = append(p[user.Label()], user)
		}
	}
}

// has reports whether one of the users has a name.
func (p auditedPeople) has(name string) bool {
	for _, users := range p {
		if slices.ContainsFunc(users, func(user session.Identity) bool { return user.HasName(name) }) {
			return true
		}
	}
	return false
}

// label returns the name of a user. If somebody else has that name, it adds the subject, and the provider if they
// differ.
func (p auditedPeople) label(user session.Identity) string {
	providers := cli.Namesakes{}
	hasNamesake := false
	for _, other := range p[user.Label()] {
		providers.Add(other.Label(), other.Issuer)
		hasNamesake = hasNamesake || other.Subject != user.Subject
	}

	if hasNamesake && user.Subject != "" {
		return who(user, providers)
	}
	return user.Label() + providers.Suffix(user.Label(), user.Issuer)
}
