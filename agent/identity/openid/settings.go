// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// This file makes lines of a provider's configuration for hints. Each is complete, because it replaces the present one.

const groupsScope = "groups"

// ScopesForGroups returns the setting that adds the scope groups to those of a request which has worked. It returns ""
// if the provider does not list that scope, or if the agent asks for it already.
func (p *Provider) ScopesForGroups(worked AuthRequest) string {
	return p.current.Load().scopesForGroups(worked.Fallback)
}

func (s *state) scopesForGroups(fallback int) string {
	if s.document == nil || !s.document.lists(groupsScope) || slices.Contains(s.variantFor(0).scopes, groupsScope) {
		return ""
	}
	return scopesWith(s.variantFor(fallback).scopes, groupsScope)
}

// ScopesForRefresh returns the setting that adds the scope for refresh tokens, or "" unless Config.Scopes lacks it.
func (p *Provider) ScopesForRefresh() string {
	s := p.current.Load()
	scope := s.profile.Offline.Scope
	if scope == "" || len(s.cfg.Scopes) == 0 || slices.Contains(s.cfg.Scopes, scope) {
		return ""
	}
	return scopesWith(s.cfg.Scopes, scope)
}

func scopesWith(scopes []string, further string) string {
	list := slices.DeleteFunc(slices.Clone(scopes), func(scope string) bool { return scope == oidc.ScopeOpenID })
	return setting("scopes", append(list, further))
}

// untrustedAudiences is the error for a token that the provider has signed for this client and for others.
type untrustedAudiences struct {
	error
	needed []string // as Config.TrustedAudiences
}

func (e *untrustedAudiences) Unwrap() error { return e.error }

// withAudiences adds to an error of CheckAudience which audiences the agent would have to trust, if that helps.
func (s *state) withAudiences(err error, audiences []string) error {
	if !slices.Contains(audiences, s.cfg.ClientID) {
		return err
	}

	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.cfg.TrustedAudiences, audiences))))
	return &untrustedAudiences{err, slices.DeleteFunc(all, func(name string) bool { return name == s.cfg.ClientID })}
}

// AudiencesFor returns the setting trusted_audiences that cures an error of a sign-in, or "".
func AudiencesFor(err error) string {
	if e, ok := errors.AsType[*untrustedAudiences](err); ok {
		return setting("trusted_audiences", e.needed)
	}
	return ""
}

var needsNoQuotes = lazy.Regexp(`^[a-z][a-z_-]*$`)

// setting returns a key with a list, in YAML.
func setting(key string, values []string) string {
	var items []string
	for _, value := range values {
		if !needsNoQuotes().MatchString(value) {
			value = strconv.Quote(value)
		}
		items = append(items, value)
	}
	return key + ": [" + strings.Join(items, ", ") + "]"
}
