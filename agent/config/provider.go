// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/profile"
)

// Provider is an identity provider that users sign in with. Most keys belong to one Type: see openIDKeys and samlKeys.
type Provider struct {
	Name string `yaml:"name" required:"true"`
	Type string `yaml:"type" oneof:"openid|saml"`
	// https URL, exactly as in the discovery document; for SAML the entity ID
	Issuer           string   `yaml:"issuer" required:"true"`
	ClientID         string   `yaml:"client_id"`
	ClientSecretFile string   `yaml:"client_secret_file" file:"secret"` // none: a public client, with PKCE alone
	Scopes           []string `yaml:"scopes"`                           // in addition to openid
	GroupsClaim      string   `yaml:"groups_claim" required:"true"`
	CAFile           string   `yaml:"ca_file" file:"ca"` // none: the system's
	// TrustedAudiences may appear next to ClientID in the audience of an ID token. Any other audience is refused.
	TrustedAudiences []string `yaml:"trusted_audiences"`
	Algorithms       []string `yaml:"algorithms"` // of ID tokens; none: all asymmetric ones
	// FrontChannelLogout accepts logouts that only the user's browser reports. Everybody who knows the provider's ID of a
	// session can end it.
	FrontChannelLogout bool `yaml:"front_channel_logout"`
	// PostLogoutRedirect says that the page URL/signed-out/NAME is registered at the provider, for browsers after a
	// logout.
	PostLogoutRedirect bool `yaml:"post_logout_redirect"`
	// Device lets users sign in with a code that they enter on another device. Users can be tricked into entering the
	// code of an attacker, so this is off by default.
	Device     bool       `yaml:"device"`
	Revalidate Revalidate `yaml:"revalidate"`

	// Profile names the product, for the defaults of other keys. Empty: by the issuer and its discovery document.
	Profile      string `yaml:"profile"`
	DiscoveryURL string `yaml:"discovery_url"`
	ClientAuth   string `yaml:"client_auth" oneof:"client_secret_basic|client_secret_post|private_key_jwt|none"`
	// ClientKeyFile has the private key for private_key_jwt in PEM, and may have its certificate.
	ClientKeyFile string `yaml:"client_key_file" file:"client-key"`
	ClientKeyID   string `yaml:"client_key_id"`
	// Parameters are added to authorization requests. An empty value removes a parameter of the profile.
	Parameters           map[string]string `yaml:"parameters"`
	UserNameClaim        string            `yaml:"user_name_claim"`
	PostLogoutParameter  string            `yaml:"post_logout_parameter"`
	TrustUnverifiedEmail bool              `yaml:"trust_unverified_email"`
	RequireRefreshToken  bool              `yaml:"require_refresh_token"`
	// DefaultScopes means that the file gives no scopes. The profile then adds its own to Scopes.
	DefaultScopes bool

	// The metadata of a SAML provider is at the URL Metadata, which the agent follows, or in MetadataFile.
	Metadata     string `yaml:"metadata"`
	MetadataFile string `yaml:"metadata_file" file:"metadata"`
	// Certificate and Key, in PEM, sign requests to a SAML provider and decrypt its answers. All nodes of a cluster
	// need the same.
	Certificate      string         `yaml:"certificate" file:"pair"`
	Key              string         `yaml:"key" file:"pair"`
	Attributes       SAMLAttributes `yaml:"attributes"`
	SignedAssertions bool           `yaml:"signed_assertions"` // a signature of the whole answer is not enough
}

// Revalidate says how often the agent asks the provider whether a session may go on. It needs the refresh token of the
// session. The same keys say how often a policy engine is asked whether a connection may go on.
type Revalidate struct {
	Every time.Duration `yaml:"every"` // 0: never
	Grace time.Duration `yaml:"grace"` // how much longer a session lasts if the provider does not answer; 0: no limit
}

// checkOpenID checks the keys that say how an OpenID provider differs from others, and sets DefaultScopes.
func (d *document) checkOpenID(key string, p *Provider) {
	p.Profile = strings.ToLower(p.Profile)
	if profiles := profile.Names(); p.Profile != "" && !slices.Contains(profiles, p.Profile) {
		hint := "use one of " + strings.Join(profiles, ", ") + ", or delete the line"
		if s := suggest(p.Profile, profiles); s != "" {
			hint = fmt.Sprintf("did you mean %q?", s)
		}
		d.wrong(key+".profile", fmt.Sprintf("unknown profile %q", p.Profile), hint)
	}
	d.checkSource(key+".discovery_url", p.DiscoveryURL, "a valid discovery document URL",
		"it usually ends in /.well-known/openid-configuration")
	for name, value := range p.Parameters {
		if err := profile.CheckParameter(name, value); err != nil {
			d.wrongKey(join(key+".parameters", name), err.Error(), "delete this parameter")
		}
	}
	if err := profile.CheckClientAuth(p.ClientAuth, p.ClientSecretFile != "", p.ClientKeyFile != ""); err != nil {
		at := key + ".client_auth"
		if p.ClientAuth == "" {
			at = key + ".client_key_file"
		}
		if !d.bad[at] {
			d.wrong(at, err.Error(), "use the method that the client is registered with at the provider")
		}
	}
	if p.ClientKeyID != "" && p.ClientKeyFile == "" {
		d.wrongKey(key+".client_key_id", "client_key_file is not set", "add it, or delete this line")
	}
	p.DefaultScopes = d.keys[key+".scopes"] == nil || len(p.Scopes) == 0
}
