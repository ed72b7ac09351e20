// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/trust/profile"
)

// Locks and SCIM find users by their names. A user who always deletes the scope for a name from the sign-in link, or
// declines it on a consent page, would never be found. This file refuses such sign-ins. Refreshes aren't checked,
// because the user can't edit them, and a session keeps the names that a refresh lacks.

// ScopeHistory remembers which scopes each client was granted, across restarts and on all nodes. *session.Table
// implements it.
type ScopeHistory interface {
	NoteScope(issuer, client, scope string)
	GrantsScope(issuer, client, scope string) bool
}

// nameScope is a scope that provides names of the user.
type nameScope struct {
	name   string
	claims []string // the names among those of OpenID Connect Core 1.0, section 5.4
}

var nameScopes = []nameScope{
	{oidc.ScopeEmail, []string{"email"}},
	{oidc.ScopeProfile, []string{"name", "preferred_username", "given_name", "family_name", "nickname", "upn"}},
}

func (n nameScope) isIn(scopes []string) bool {
	return slices.ContainsFunc(scopes, func(scope string) bool { return profile.StandardScope(scope) == n.name })
}

func (n nameScope) hasClaimsIn(r report) bool {
	return slices.ContainsFunc(n.claims, func(claim string) bool {
		// A claim of the wrong type counts as none.
		inToken, _ := r.token.Text(claim)
		inUserInfo, _ := r.userInfo.Text(claim)
		return inToken != "" || inUserInfo != ""
	})
}

// WithheldScopeError refuses a sign-in that lacks a scope which the provider normally grants.
type WithheldScopeError struct{ Scope string }

// Error fits within [jose.MaxText], because users see no more than that.
func (e *WithheldScopeError) Error() string {
	return fmt.Sprintf("the sign-in lacks the scope %q, which the provider granted before: sign in again without "+
		"editing the link, and allow that scope; if the provider no longer grants it, an administrator must remove "+
		"it from the provider's scopes setting", e.Scope)
}

// parseScopes reads the scope field of a token response. It should be a string (RFC 6749, section 3.3), but it must not
// fail a sign-in if it's a list or anything else.
func parseScopes(raw json.RawMessage) []string {
	texts, _ := jose.Texts("scope", raw)
	return strings.FieldsFunc(strings.Join(texts, " "), func(r rune) bool { return r == ' ' || r == ',' })
}

// checkScopes notes the name scopes that a verified sign-in was granted, and returns a *WithheldScopeError if it lacks
// one. Listed has the scopes in the token response.
func (s *state) checkScopes(history ScopeHistory, listed []string, r report) error {
	if history == nil {
		return nil
	}

	// Fallbacks never drop these scopes, so the first variant stands for all.
	requested := s.variantFor(0).scopes
	for _, scope := range nameScopes {
		if !scope.isIn(requested) {
			continue
		}

		// A provider may leave out the list if it granted all that it was asked for (RFC 6749, section 5.1).
		hasClaims := scope.hasClaimsIn(r)
		granted := scope.isIn(listed) || (len(listed) == 0 && hasClaims)
		if granted {
			history.NoteScope(s.cfg.Issuer, s.cfg.ClientID, scope.name)
			continue
		}

		// Some providers never grant the scope, and some send its claims anyway. Neither is the user's doing.
		withheld := len(listed) > 0 && !hasClaims
		if withheld && history.GrantsScope(s.cfg.Issuer, s.cfg.ClientID, scope.name) {
			return &WithheldScopeError{scope.name}
		}
	}
	return nil
}
