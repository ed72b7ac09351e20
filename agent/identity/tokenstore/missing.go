// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Refreshes remembers which clients get refresh tokens. It is implemented by registry.Registry.
type Refreshes interface {
	// NeedsRefresh reports whether a client has got a refresh token. HasToken says that it just did.
	NeedsRefresh(issuer, client string, hasToken bool) bool
	// AwaitRefresh starts the time for revalidation of a session that began without it.
	AwaitRefresh(id session.ID) error
}

// NeedsRefresh reports whether a session with these tokens lasts only while it is revalidated. That includes one
// without a refresh token if its provider issues them, because the user may have removed the request for one.
func (s *Store) NeedsRefresh(p Provider, t openid.Tokens) bool {
	if p.Revalidation().Every == 0 {
		return false
	}
	client := p.Registration()
	return s.cfg.Refreshes.NeedsRefresh(client.Issuer, client.ClientID, len(t.Refresh) > 0)
}

// awaitMissing applies NeedsRefresh to the sessions from before a provider's first refresh token.
func (s *Store) awaitMissing(p *openid.Provider) {
	var some openid.Tokens
	var without []session.ID

	s.mu.Lock()
	for id, e := range s.entries {
		switch {
		case e.Provider != p:
		case len(e.Tokens.Refresh) > 0:
			some = e.Tokens
		default:
			without = append(without, id)
		}
	}
	s.mu.Unlock()

	if !s.NeedsRefresh(p, some) {
		return
	}
	for _, id := range without {
		if err := s.cfg.Refreshes.AwaitRefresh(id); err != nil {
			s.retryLog.Warn(s.cfg.Log, "session without a refresh token not limited yet", "session", id, "error", err)
		}
	}
}
