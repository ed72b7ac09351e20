// SPDX-License-Identifier: Apache-2.0

package providerlogout

import (
	"errors"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

const (
	// replayWindow is how long a logout can still be valid after its first use. SAML's requests expire earlier.
	replayWindow = maxAge + jose.Leeway
	maxReplays   = 200_000 // logouts in a replayCache: hundreds a second for longer than maxAge
)

var errReplayed = errors.New("was already used")

// noteUsed notes a logout whose sessions have ended. One that has failed is not noted, so the provider can repeat it.
func (h *Handler) noteUsed(p provider, id string) {
	if err := h.cfg.Revoker.NoteLogout(p.Issuer(), id, replayWindow); err != nil {
		h.cfg.Log.Error("used logout not stored", "provider", p.Name(), "error", err)
	}
}
