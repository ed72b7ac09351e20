// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/trust/profile"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// SignInTimeout limits how long a user may take to sign in at a provider, with passwords and second factors.
const SignInTimeout = 10 * time.Minute

const defaultGroupsClaim = "groups"

// Config describes an OpenID provider and the agent's registration there.
type Config struct {
	Name         string // appears in URLs and on the command line; see CheckName
	Issuer       string // exactly as in the provider's discovery document
	ClientID     string
	ClientSecret string // empty for a public client, which only PKCE protects
	// RedirectURL is the agent's callback as registered at the provider: https://AGENT/callback/NAME.
	RedirectURL string

	// Profile names the product: one of Profiles. Default: by the issuer and its discovery document.
	Profile string
	// DiscoveryURL is where the discovery document is. It must still name Issuer. Default: below Issuer.
	DiscoveryURL string
	// ClientAuth is one of the constants. Default: by ClientKey, ClientSecret, the profile and the discovery document.
	ClientAuth string
	// ClientKey signs client assertions: a private key in PEM, and its certificate if the provider knows it by that.
	ClientKey   []byte
	ClientKeyID string // the header kid of client assertions; may be empty

	// Scopes are exactly those to ask for, in addition to "openid". Default: profile, email and those of the profile.
	Scopes []string
	// Parameters are added to authorization requests. An empty value removes a parameter of the profile.
	Parameters map[string]string
	// UserNameClaim is the claim with the name that users sign in with. Default: preferred_username, upn, the profile's.
	UserNameClaim string
	// TrustUnverifiedEmail ignores the claim email_verified.
	TrustUnverifiedEmail bool
	// RequireRefreshToken refuses sign-ins without a refresh token.
	RequireRefreshToken bool
	// PostLogoutParameter takes the place of post_logout_redirect_uri. Default: by the profile.
	PostLogoutParameter string
	// GroupsClaim is the exact name of the claim with the user's groups or, if it starts with a slash, a JSON pointer to it
	// (RFC 6901): "/realm_access/roles". Default: groups, and without that claim the one of the profile.
	GroupsClaim string
	// TrustedAudiences may appear next to ClientID in the audience of an ID token. Any other audience is refused (OpenID Connect
	// Core 1.0, section 3.1.3.7, rule 3).
	TrustedAudiences []string
	Algorithms       []string // that may sign tokens. Default: all asymmetric ones
	Revalidation     Revalidation
	// PostLogoutRedirect makes the provider send browsers back to https://AGENT/signed-out/NAME after they have signed out there.
	// This URL must be registered at the provider.
	PostLogoutRedirect bool
	// FrontChannelLogout accepts logouts that only the user's browser reports. Everybody who knows the sid of a session can end it.
	FrontChannelLogout bool
	// Device allows sign-ins with a code that the user enters on another device (RFC 8628). Users can be tricked into entering the
	// code of an attacker.
	Device bool
	CA     []byte // PEM certificates that the provider's certificate is checked against. Default: the system's
}

// Revalidation says how often the agent asks a provider whether a session may go on.
type Revalidation struct {
	Every time.Duration // zero: never
	Grace time.Duration // how much longer a session lasts while the provider does not answer. Zero: no limit
}

// Timeout returns how long after the provider's last answer a session ends. Zero means never.
func (r Revalidation) Timeout() time.Duration {
	if r.Every == 0 || r.Grace == 0 {
		return 0
	}
	return r.Every + r.Grace
}

var validName = lazy.Regexp(`^[a-z0-9][a-z0-9-]{0,31}$`)

// CheckName returns an error if name cannot be the name of a provider or of an issuer of machine tokens.
func CheckName(name string) error {
	if !validName().MatchString(name) {
		return fmt.Errorf("name %q: expected up to 32 characters from a-z, 0-9, and -", name)
	}
	return nil
}

// Validate returns an error that names the first invalid field of c.
func (c *Config) Validate() error {
	if err := CheckName(c.Name); err != nil {
		return err
	}
	if c.ClientID == "" {
		return errors.New("client_id: missing")
	}
	if err := jose.CheckEndpoint(c.Issuer); err != nil {
		return fmt.Errorf("issuer: %w", err)
	}
	if u, err := url.Parse(c.RedirectURL); err != nil || u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		return fmt.Errorf("redirect_url %q: expected https://HOST/callback/%s", c.RedirectURL, c.Name)
	}
	if c.Profile != "" && profile.Named(c.Profile) == nil {
		return fmt.Errorf("profile %q: expected one of %s", c.Profile, strings.Join(profile.Names(), ", "))
	}
	if err := jose.CheckEndpoint(cmp.Or(c.DiscoveryURL, c.Issuer)); err != nil {
		return fmt.Errorf("discovery_url: %w", err)
	}
	for name, value := range c.Parameters {
		if err := profile.CheckParameter(name, value); err != nil {
			return fmt.Errorf("parameters: %s: %w", name, err)
		}
	}
	if err := profile.CheckClientAuth(c.ClientAuth, c.ClientSecret != "", len(c.ClientKey) > 0); err != nil {
		return fmt.Errorf("client_auth: %w", err)
	}
	_, err := jose.Algorithms(c.Algorithms)
	return err
}

// withDefaults returns a valid Config with those defaults filled in that do not depend on the profile.
func (c Config) withDefaults() Config {
	c.GroupsClaim = cmp.Or(c.GroupsClaim, defaultGroupsClaim)
	c.Algorithms, _ = jose.Algorithms(c.Algorithms) // Validate has checked them
	return c
}
