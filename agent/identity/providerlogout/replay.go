// SPDX-License-Identifier: Apache-2.0

package providerlogout

import (
	"errors"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

const (
	// replayWindow is how long a logout can still be valid after its first use. SAML's requests expire earlier.
	replayWindow = maxAge + jose.Leeway
	maxReplays   = 200_000 // logouts in a replayCache: hundreds a second for longer than maxAge
)

var errReplayed = errors.New("has been used before")

// UsedLogouts remembers the logouts that were carried out, on all nodes and across restarts. A copy of a logout would
// otherwise end the sessions that its user has begun since.
type UsedLogouts interface {
	// LogoutUsed reports whether a node has noted the logout of an issuer with an ID.
	LogoutUsed(issuer, id string) bool
	// NoteLogout notes a logout for some time.
	NoteLogout(issuer, id string, keep time.Duration) error
}

// usedElsewhere reports whether another node, or an earlier process, has carried out a logout.
func (h *Handler) usedElsewhere(p provider, id string) bool {
	return h.cfg.Used != nil && h.cfg.Used.LogoutUsed(p.Issuer(), id)
}

// noteUsed notes a logout whose sessions have ended. One that has failed is not noted, so the provider can repeat it.
func (h *Handler) noteUsed(p provider, id string) {
	if h.cfg.Used == nil {
		return
	}
	if err := h.cfg.Used.NoteLogout(p.Issuer(), id, replayWindow); err != nil {
		h.cfg.Log.Error("used logout not stored", "provider", p.Name(), "error", err)
	}
}
