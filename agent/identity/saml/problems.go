// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"fmt"
	"time"

	"github.com/crewjam/saml"

	"github.com/curfew-proxy/curfew/agent/api"
)

// expiryWarning is how long before the expiry of metadata operators hear of it.
const expiryWarning = 14 * 24 * time.Hour

// Problems returns what an operator should correct: metadata that has expired, or expires soon. About is empty.
func (p *Provider) Problems() []api.Problem {
	s := p.current.Load()
	expiry := expiryOf(s.sp.IDPMetadata)
	if expiry.IsZero() {
		return nil
	}
	warning := expiryWarning
	hint := "save the provider's current metadata to metadata_file, then run `curfew reload`"
	if s.cfg.MetadataURL != "" {
		// Many providers publish metadata that lasts a few days, and renew it all the time.
		warning = min(warning, max(expiry.Sub(s.renewed)/2, refreshInterval))
		hint = "have the provider renew its metadata; if the agent can't read " + s.cfg.MetadataURL + ", it logs the reason"
	}
	at := expiry.UTC().Format(time.RFC3339)
	switch left := time.Until(expiry); {
	case left <= 0:
		return []api.Problem{{Hint: hint,
			Text: fmt.Sprintf("its metadata expired at %s, so its sign-ins and logouts are refused", at)}}
	case left < warning:
		return []api.Problem{{Hint: hint,
			Text: fmt.Sprintf("its metadata expires at %s, after which its sign-ins and logouts will be refused", at)}}
	}
	return nil
}

// expiryOf returns the earliest validUntil of a result of parseMetadata. It returns zero if there is none, or for nil.
func expiryOf(e *saml.EntityDescriptor) time.Time {
	if e == nil {
		return time.Time{}
	}
	role := e.IDPSSODescriptors[0].ValidUntil
	if role != nil && !role.IsZero() && (e.ValidUntil.IsZero() || role.Before(e.ValidUntil)) {
		return *role
	}
	return e.ValidUntil
}
