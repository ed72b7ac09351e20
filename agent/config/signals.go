// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Signal is a transmitter of security events: OpenID Shared Signals.
type Signal struct {
	Name     string `yaml:"name" required:"true"`
	Issuer   string `yaml:"issuer" required:"true"`   // the claim iss of events, exactly
	Audience string `yaml:"audience" required:"true"` // the claim aud, exactly
	// Issuers are the issuers whose users' sessions it may end. Default: Issuer.
	Issuers    []string      `yaml:"issuers"`
	MaxAge     time.Duration `yaml:"max_age" min:"1m"`  // since the claim iat
	JWKSURI    string        `yaml:"jwks_uri"`          // of its keys. Default: in its SSF configuration
	CAFile     string        `yaml:"ca_file" file:"ca"` // none: the system's
	Algorithms []string      `yaml:"algorithms"`        // none: all asymmetric ones

	CredentialChange string `yaml:"credential_change" oneof:"end|reconsider|fresh"`
	DeviceCompliance string `yaml:"device_compliance" oneof:"end|ignore"`
	Opaque           string `yaml:"opaque" oneof:"session|user"`
	SessionIDs       string `yaml:"session_ids" oneof:"sid|unknown"`

	TokenFile string `yaml:"token_file" file:"tokens"` // with which it pushes events; none: it cannot
	Poll      string `yaml:"poll"`                     // URL from which the agent fetches events; none: it does not
	// AccessTokenFile or Client has the agent's credentials, to fetch events and to manage streams.
	AccessTokenFile string        `yaml:"access_token_file" file:"token"`
	Client          *SignalClient `yaml:"client"`
}

// SignalClient has the credentials of an OAuth client, with which the agent gets access tokens.
type SignalClient struct {
	TokenEndpoint string `yaml:"token_endpoint" required:"true"`
	ID            string `yaml:"id" required:"true"`
	SecretFile    string `yaml:"secret_file" required:"true" file:"secret"`
	Scope         string `yaml:"scope"`
}

// SCIM is a client that provisions users, and reports which are deactivated.
type SCIM struct {
	Name      string `yaml:"name" required:"true"`
	Issuer    string `yaml:"issuer" required:"true"` // the claim iss in the ID tokens of its users
	TokenFile string `yaml:"token_file" required:"true" file:"tokens"`
	// UserName and ExternalID say where ID tokens have these attributes.
	UserName   string `yaml:"user_name" oneof:"email|subject|ignore"`
	ExternalID string `yaml:"external_id" oneof:"email|subject|ignore"`
}

// Webhook is a client that may end sessions with a plain HTTP request.
type Webhook struct {
	Name      string `yaml:"name" required:"true"`
	TokenFile string `yaml:"token_file" required:"true" file:"tokens"`
	Issuer    string `yaml:"issuer"` // it may only end sessions of this issuer's users; none: all sessions
}

// Limits on signals.
const (
	maxEventAge    = 7 * 24 * time.Hour
	minBearerToken = 32 // characters
)

// bearerToken is the grammar of RFC 6750, section 2.1.
var bearerToken = lazy.Regexp(`^[A-Za-z0-9._~+/-]+=*$`)

func (d *document) checkSignals(c *Config) {
	known := map[string]bool{}
	for _, p := range c.Providers {
		known[p.Issuer] = true
	}
	for _, m := range c.Machines {
		known[m.Issuer] = true
	}
	for i := range c.Signals {
		key, s := fmt.Sprintf("signals[%d]", i), &c.Signals[i]
		d.checkSignal(key, s)
		d.checkSignalIssuers(key, s, known)
	}
	for i := range c.SCIM {
		key, s := fmt.Sprintf("scim[%d]", i), &c.SCIM[i]
		d.checkProviderName(key+".name", s.Name)
		d.checkKnownIssuer(key+".issuer", s.Issuer, known)
		if s.UserName == "ignore" && s.ExternalID == "ignore" {
			d.wrongKey(key, "with both user_name and external_id ignored, "+
				"users can't be matched", "set one of them to email or subject")
		}
	}
	for i := range c.Webhooks {
		key := fmt.Sprintf("webhooks[%d]", i)
		d.checkProviderName(key+".name", c.Webhooks[i].Name)
		d.checkKnownIssuer(key+".issuer", c.Webhooks[i].Issuer, known)
	}
	d.checkUnique("signals", "transmitter", len(c.Signals), func(i int) string { return c.Signals[i].Name })
	d.checkUnique("scim", "client", len(c.SCIM), func(i int) string { return c.SCIM[i].Name })
	d.checkUnique("webhooks", "webhook", len(c.Webhooks), func(i int) string { return c.Webhooks[i].Name })
}

// checkSignalIssuers checks the issuers whose users' sessions a transmitter may end.
func (d *document) checkSignalIssuers(key string, s *Signal, known map[string]bool) {
	if len(s.Issuers) == 0 {
		d.checkKnownIssuer(key+".issuer", s.Issuer, known)
	}
	for i, iss := range s.Issuers {
		d.checkKnownIssuer(fmt.Sprintf("%s.issuers[%d]", key, i), iss, known)
	}
}

// checkKnownIssuer reports an issuer of no provider and no machine. Events about its users would have no effect.
func (d *document) checkKnownIssuer(key, issuer string, known map[string]bool) {
	if issuer != "" && !known[issuer] {
		d.wrong(key, fmt.Sprintf("no users sign in with %q", issuer), "use the issuer of a provider or machine")
	}
}

func (d *document) checkSignal(key string, s *Signal) {
	d.checkProviderName(key+".name", s.Name)
	d.checkIssuer(key+".issuer", s.Issuer)
	d.checkSource(key+".jwks_uri", s.JWKSURI, "a valid JWKS URL", "for example, https://idp.example.com/keys")
	d.checkSource(key+".poll", s.Poll, "a valid polling URL", "use the endpoint_url from the stream's configuration")
	for i, iss := range s.Issuers {
		if iss == "" {
			d.wrong(fmt.Sprintf("%s.issuers[%d]", key, i), "an issuer can't be empty", "delete it")
		}
	}
	if s.MaxAge > maxEventAge {
		d.wrong(key+".max_age", fmt.Sprintf("%s is too long", s.MaxAge), fmt.Sprintf("the maximum is %s", maxEventAge))
	}
	d.checkAlgorithms(key, s.Algorithms)
	if s.TokenFile == "" && s.Poll == "" {
		d.wrongKey(key, "its events can't be pushed or polled", "add token_file or poll")
	}
	if s.AccessTokenFile != "" && s.Client != nil {
		d.wrongKey(key+".access_token_file", "access tokens already come from client", "set only one of the two")
	}
	if s.Poll != "" && s.AccessTokenFile == "" && s.Client == nil {
		d.wrongKey(key+".poll", "the agent has no credentials for this endpoint", "add access_token_file or client")
	}
	if s.Client != nil {
		d.checkSource(key+".client.token_endpoint", s.Client.TokenEndpoint, "a valid "+
			"authorization server URL", "for example, https://idp.example.com/token")
	}
}

// checkTokens checks a file with bearer tokens, one in each line. Its messages do not quote the tokens.
func (d *document) checkTokens(key, path string, tokens [][]byte, minLength int) {
	if len(tokens) == 0 {
		d.wrong(key, path+" is empty", "generate a token with: openssl rand -hex 32")
	}
	for _, t := range tokens {
		if len(t) < minLength {
			d.wrong(key, fmt.Sprintf("a token in %s has %d characters", path, len(t)), fmt.Sprintf("use at least "+
				"%d random characters: openssl rand -hex 32", minLength))
		} else if !bearerToken().Match(t) {
			d.wrong(key, fmt.Sprintf("%s contains text that is not a bearer token", path), "put one token on each line, "+
				"using only letters, digits, and . _ ~ + / - =")
		}
	}
}
