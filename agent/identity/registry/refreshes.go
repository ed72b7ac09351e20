// SPDX-License-Identifier: Apache-2.0

package registry

import "github.com/curfew-proxy/curfew/internal/session"

// NeedsRefresh reports whether the sessions of a provider's client last only while they are revalidated. That is so
// once the client got a refresh token, as this session did if hasToken is set.
func (r *Registry) NeedsRefresh(issuer, client string, hasToken bool) bool {
	if hasToken {
		r.Table.NoteRefreshToken(issuer, client)
	}
	return hasToken || r.Table.IssuesRefreshTokens(issuer, client)
}

// AwaitRefresh starts the time for revalidation of a session that began without it.
func (r *Registry) AwaitRefresh(id session.ID) error {
	s, err := r.Table.ByID(id)
	if err != nil || s.Validated != 0 {
		return nil // it has ended, or its time already runs
	}
	return r.Table.Validate(id, s.Identity)
}
