// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/curfew-proxy/curfew/internal/trust/profile"
)

const assertionType = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"

// clientAuth returns how the agent authenticates. It does not try several ways: a wrong one can use up a code.
func (s *state) clientAuth() string {
	supported := s.document.AuthMethods
	switch {
	case s.signer != nil:
		return profile.AuthPrivateKey
	case s.cfg.ClientSecret == "":
		return profile.AuthNone
	case len(supported) == 0 || slices.Contains(supported, profile.AuthSecretBasic):
		return cmp.Or(s.cfg.ClientAuth, s.profile.ClientAuth, profile.AuthSecretBasic)
	}
	return cmp.Or(s.cfg.ClientAuth, profile.AuthSecretPost)
}

// authenticate adds the client's credentials to the header or the form of a request (RFC 6749, section 2.3).
func (s *state) authenticate(endpoint string, header http.Header, form url.Values) error {
	switch s.clientAuth() {
	case profile.AuthSecretBasic: // with both values encoded first
		pair := url.QueryEscape(s.cfg.ClientID) + ":" + url.QueryEscape(s.cfg.ClientSecret)
		header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(pair)))
		return nil
	case profile.AuthSecretPost:
		form.Set("client_secret", s.cfg.ClientSecret)
	case profile.AuthPrivateKey:
		audience := map[profile.Audience]string{profile.TokenEndpoint: s.document.Token,
			profile.CalledEndpoint: endpoint, profile.IssuerURL: s.cfg.Issuer}[s.profile.Audience]
		assertion, err := s.signer.Sign(s.cfg.ClientID, audience)
		if err != nil {
			return fmt.Errorf("sign client assertion: %w", err)
		}
		form.Set("client_assertion_type", assertionType)
		form.Set("client_assertion", assertion)
		if s.profile.OnlyAssertion {
			form.Del("client_id")
			return nil
		}
	}
	form.Set("client_id", s.cfg.ClientID)
	return nil
}
