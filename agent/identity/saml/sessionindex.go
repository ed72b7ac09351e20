// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"slices"

	"github.com/curfew-proxy/curfew/internal/session"
)

// minUniqueIndex is the length from which a SessionIndex identifies a session without its NameID. Providers use either
// random values, or small numbers that many users share (SAML 2.0 Core, section 2.7.2).
const minUniqueIndex = 16

// ByIndex returns the sessions that a request means although they are not in Who: some providers send another NameID
// in a logout than at the sign-in. Find returns the live and ended sessions that match.
//
// An index counts alone only if it is long, if no session has it with the request's NameID, and if all sessions that
// have it belong to one user.
func (l Logout) ByIndex(find func(matches func(*session.Session) bool) []session.Session) []session.Match {
	var list []session.Match
	for i, index := range l.indexes {
		if len(index) < minUniqueIndex {
			continue
		}
		named := l.Who[i]
		found := find(func(s *session.Session) bool {
			return s.Identity.Issuer == named.Issuer && (s.SID == named.SID || hasIndex(s, index))
		})
		if slices.ContainsFunc(found, func(s session.Session) bool {
			return s.SID == named.SID || s.Identity.Subject != found[0].Identity.Subject
		}) {
			continue
		}
		for _, s := range found {
			who := session.Match{Issuer: named.Issuer, Subject: s.Identity.Subject, SID: s.SID}
			if !slices.Contains(list, who) {
				list = append(list, who)
			}
		}
	}
	return list
}

// hasIndex reports whether a session began with a SessionIndex. A session has only the hash of index and NameID. The
// NameID is its subject; with Attributes.Subject, it is often one of its other names.
func hasIndex(s *session.Session, index string) bool {
	user := &s.Identity
	return slices.ContainsFunc([]string{user.Subject, user.Email, user.UserName, user.UPN}, func(name string) bool {
		return name != "" && sessionID(name, index) == s.SID
	})
}
