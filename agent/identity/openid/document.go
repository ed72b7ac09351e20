// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/trust/profile"
)

// document is the part of a discovery document that the agent uses (OpenID Connect Discovery 1.0, section 3, and its extensions).
// The endpoints in the second group are optional.
type document struct {
	Authorization string `json:"authorization_endpoint"`
	Token         string `json:"token_endpoint"`
	Keys          string `json:"jwks_uri"`

	Revocation          string `json:"revocation_endpoint"`           // RFC 7009
	UserInfo            string `json:"userinfo_endpoint"`             //
	EndSession          string `json:"end_session_endpoint"`          // RP-Initiated Logout 1.0
	DeviceAuthorization string `json:"device_authorization_endpoint"` // RFC 8628

	AuthMethods []string `json:"token_endpoint_auth_methods_supported"`
	SendsIssuer bool     `json:"authorization_response_iss_parameter_supported"` // RFC 9207

	members map[string]json.RawMessage // all of them
}

// UnmarshalJSON implements json.Unmarshaler.
func (d *document) UnmarshalJSON(data []byte) error {
	type fields document
	return errors.Join(json.Unmarshal(data, (*fields)(d)), json.Unmarshal(data, &d.members))
}

// lists reports whether the document lists a scope.
func (d *document) lists(scope string) bool {
	scopes, _ := jose.Claims(d.members).Texts("scopes_supported") // a malformed list has no scope
	return slices.Contains(scopes, scope)
}

// profileFor returns the profile of a valid Config. The document is nil until it has been read.
func (c *Config) profileFor(d *document) *profile.Profile {
	if c.Profile != "" {
		return profile.Named(c.Profile)
	}
	if d == nil {
		return profile.Detect(c.Issuer, nil)
	}
	return profile.Detect(c.Issuer, d.members)
}

// discoveryURL returns where the discovery document is (OpenID Connect Discovery 1.0, section 4).
func (c *Config) discoveryURL() string {
	if c.DiscoveryURL != "" {
		return c.DiscoveryURL
	}
	page := strings.TrimSuffix(c.Issuer, "/") + "/.well-known/openid-configuration"
	if name := c.profileFor(nil).DiscoveryClient; name != "" && c.ClientID != "" {
		page += "?" + url.Values{name: {c.ClientID}}.Encode()
	}
	return page
}

func (d *document) check() error {
	for _, e := range []struct {
		name, url string
		optional  bool
	}{
		{"authorization_endpoint", d.Authorization, false}, {"token_endpoint", d.Token, false}, {"jwks_uri", d.Keys, false},
		{"revocation_endpoint", d.Revocation, true}, {"userinfo_endpoint", d.UserInfo, true},
		{"end_session_endpoint", d.EndSession, true}, {"device_authorization_endpoint", d.DeviceAuthorization, true},
	} {
		if e.optional && e.url == "" {
			continue
		}
		if err := jose.CheckEndpoint(e.url); err != nil {
			return fmt.Errorf("%s: %w", e.name, err)
		}
	}
	return nil
}

// with returns a copy of s that uses a discovery document. The known keys stay, with their rate limit, if their URL is the same.
func (s *state) with(d *document) *state {
	keys := s.keys
	if keys == nil || keys.URL() != d.Keys {
		keys = jose.NewKeySet(d.Keys, s.client, time.Now)
	}
	return &state{
		cfg: s.cfg, client: s.client, replaced: make(chan struct{}), document: d, keys: keys,
		verifier: oidc.NewVerifier(s.cfg.Issuer, keys, &oidc.Config{ClientID: s.cfg.ClientID, SupportedSigningAlgs: s.cfg.Algorithms}),
		signer:   s.signer, profile: s.cfg.profileFor(d),
	}
}
