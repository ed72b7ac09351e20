// SPDX-License-Identifier: Apache-2.0

// Package profile describes the differences between OpenID providers in a single table, so no other code has to name a
// vendor. It also validates the settings that can override a profile. The package makes no requests and is unaware of
// sessions. See docs/guides/providers.md for instructions for each row.
package profile

import (
	"encoding/json"
	"regexp"
	"slices"
	"sync"
	"time"
)

// Profile describes one product. Its zero values mean what the standards say. Do not modify a Profile.
type Profile struct {
	Name string // in the configuration

	// A provider has this profile if its issuer matches Issuer, or else if all members of its discovery document that
	// Document names match. Both hold regular expressions. Members are matched as JSON, so strings end in a quote.
	Issuer   string
	Document map[string]string
	// DiscoveryClient is a parameter of the discovery URL whose value is the client ID.
	DiscoveryClient string

	// Offline says how to ask for a refresh token.
	Offline Offline
	// Scopes are asked for if the discovery document lists them.
	Scopes []string
	// DeniesScopes means that the provider answers access_denied if a client may not have a scope.
	DeniesScopes bool
	// RefusesZeroAge means that the provider answers max_age=0 with an error.
	RefusesZeroAge bool
	// Reuse is how long after an authentication the provider may answer a request for another one with the same.
	Reuse time.Duration
	// ReuseAsAge means that prompt=login needs a positive max_age beside it. Its value is Reuse.
	ReuseAsAge bool
	// Untimed means that the provider may not know when it has authenticated a user, whatever it has said before.
	Untimed bool

	ClientAuth string // of clients with a secret; empty: by the discovery document
	Audience   Audience
	// OnlyAssertion means that client_id beside a client assertion counts as a second credential.
	OnlyAssertion bool

	// These claims count if the standard ones are missing.
	GroupsClaim, UserNameClaim string

	// VouchClaim is set if the provider also passes on unchecked addresses, without email_verified. It names the claim
	// that is true for a checked one.
	VouchClaim string

	// BareRefusal means that a refused user gets invalid_request without a description, with any status.
	BareRefusal bool
	// RefusesAtUserInfo means that the provider refreshes the tokens of a disabled user, and refuses only userinfo.
	RefusesAtUserInfo bool
	// OneToken means that the provider keeps one refresh token for each user and client: a sign-in replaces it.
	OneToken bool

	// PostLogoutParameter takes the place of post_logout_redirect_uri.
	PostLogoutParameter string
	// Logout says how the provider reports a logout, if it does.
	Logout Logout

	// Advice for operators: what to set at the provider for refresh tokens and for groups, and what a refresh
	// does not notice.
	ForRefresh, ForGroups, Caveat string
}

// Offline is the part of a request that asks for a refresh token.
type Offline struct {
	Scope      string
	Parameters map[string]string
	IfListed   bool // only if the discovery document lists Scope
}

// Audience is the claim aud of a client assertion (RFC 7523).
type Audience uint8

// Values of Audience.
const (
	TokenEndpoint  Audience = iota // as in OpenID Connect Core 1.0, section 9
	CalledEndpoint                 // the URL that gets the assertion
	IssuerURL
)

// Logout is a way in which a provider reports logouts.
type Logout uint8

// Values of Logout.
const (
	BackChannel Logout = iota // if at all
	FrontChannel
	NoLogout
)

// Names returns the names of all profiles.
func Names() []string {
	names := make([]string, len(table))
	for i := range table {
		names[i] = table[i].Name
	}
	return names
}

// Named returns the profile with a name, or nil.
func Named(name string) *Profile {
	if i := slices.Index(Names(), name); i >= 0 {
		return &table[i]
	}
	return nil
}

// Detect returns the profile of an issuer. Document is nil as long as the discovery document has not been read.
func Detect(issuer string, document map[string]json.RawMessage) *Profile {
	for i := range table {
		if p := &table[i]; p.Issuer != "" && matches(p.Issuer, issuer) {
			return p
		}
	}
	for i := range table {
		if p := &table[i]; p.describes(document) {
			return p
		}
	}
	return Named(standard)
}

// VouchClaim returns Profile.VouchClaim for an issuer. Its profile may be nil, and cannot turn the doubt off.
func VouchClaim(issuer string, p *Profile) string {
	if p != nil && p.VouchClaim != "" {
		return p.VouchClaim
	}

	for pattern, claim := range vouchClaims() {
		if pattern.MatchString(issuer) {
			return claim
		}
	}
	return ""
}

// vouchClaims has the compiled issuers, because VouchClaim is called for each session.
var vouchClaims = sync.OnceValue(func() map[*regexp.Regexp]string {
	claims := map[*regexp.Regexp]string{}
	for _, p := range table {
		if p.VouchClaim != "" && p.Issuer != "" {
			claims[regexp.MustCompile(p.Issuer)] = p.VouchClaim
		}
	}
	return claims
})

func (p *Profile) describes(document map[string]json.RawMessage) bool {
	for member, pattern := range p.Document {
		var value any // encoded anew, because some providers escape slashes
		if json.Unmarshal(document[member], &value) != nil {
			return false
		}
		if text, err := json.Marshal(value); err != nil || !matches(pattern, string(text)) {
			return false
		}
	}
	return len(p.Document) > 0
}

func matches(pattern, text string) bool { return regexp.MustCompile(pattern).MatchString(text) }
