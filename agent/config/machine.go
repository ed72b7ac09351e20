// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Machine identifies programs, either by an issuer's tokens or by a secret.
type Machine struct {
	Name string `yaml:"name" required:"true"`
	// TokenFile has the secrets of one program, in place of all the keys below. They are bearer tokens.
	TokenFile string `yaml:"token_file" file:"tokens"`
	// Bearer means that the issuer's tokens open the administration API, and sign nobody in.
	Bearer bool `yaml:"bearer"`

	Issuer   string `yaml:"issuer"`   // the claim iss, exactly; an https URL unless the keys are given
	Audience string `yaml:"audience"` // must be in the claim aud, exactly
	// TrustedAudiences may appear next to Audience in the claim aud. Any other audience is refused.
	TrustedAudiences []string `yaml:"trusted_audiences"`
	// Subjects are patterns for the claim sub, where * stands for any characters except ":" and "/". Allow is a CEL expression
	// over the claims. At least one of the two is needed, and both must accept a token.
	Subjects []string      `yaml:"subjects"`
	Allow    string        `yaml:"allow"`
	MaxAge   time.Duration `yaml:"max_age" min:"1s"` // since the claim iat
	// MaxAgeByDefault means that the file leaves MaxAge out, so Load chose it.
	MaxAgeByDefault bool
	// JWKSURI or JWKSFile has the issuer's keys. Without both, the discovery document of the issuer says where they are.
	JWKSURI     string   `yaml:"jwks_uri"`
	JWKSFile    string   `yaml:"jwks_file" file:"keys"`
	CAFile      string   `yaml:"ca_file" file:"ca"` // none: the system's
	GroupsClaim string   `yaml:"groups_claim" required:"true"`
	Algorithms  []string `yaml:"algorithms"` // none: all asymmetric ones
	// AccessTokens also accepts tokens of type at+jwt (RFC 9068), which other services may have received, too.
	AccessTokens bool `yaml:"access_tokens"`
	OutliveToken bool `yaml:"outlive_token"` // sessions may last longer than their token
	// TrustUnverifiedEmail lets policy and applications see an address also with email_verified: false.
	TrustUnverifiedEmail bool `yaml:"trust_unverified_email"`
}

// DefaultTokenAge is the default max_age of tokens that sign in.
const DefaultTokenAge = time.Hour

// maxTokenAge is the largest max_age. Older tokens are useless to a thief.
const maxTokenAge = 24 * time.Hour

// chooseTokenAges lets bearer tokens last until they expire. Libraries only renew a token by its claim exp, and some
// platforms issue tokens for a whole day.
func (d *document) chooseTokenAges(c *Config) {
	for i := range c.Machines {
		m := &c.Machines[i]
		m.MaxAgeByDefault = d.keys[fmt.Sprintf("machines[%d].max_age", i)] == nil
		if m.MaxAgeByDefault && m.Bearer && m.TokenFile == "" {
			m.MaxAge = maxTokenAge
		}
	}
}

// signature matches the names of algorithms that sign with a private key (RFC 7518, section 3.1; RFC 8037).
var signature = lazy.Regexp(`^(RS|PS|ES)(256|384|512)$|^EdDSA$`)

func (d *document) checkMachines(c *Config) {
	providers := map[[2]string]string{} // names by issuer and client ID
	for _, p := range c.Providers {
		providers[[2]string{p.Issuer, p.ClientID}] = p.Name
	}
	for i := range c.Machines {
		key, m := fmt.Sprintf("machines[%d]", i), &c.Machines[i]
		d.checkProviderName(key+".name", m.Name)
		if m.TokenFile != "" {
			d.checkSecretProgram(key, m)
			continue
		}

		d.checkPresent(key+".issuer", m.Issuer == "")
		d.checkPresent(key+".audience", m.Audience == "")
		d.checkBearer(key, m, c.Machines[:i])
		d.checkMachineIssuer(key, m, providers)
		d.checkMachineRules(key, m)
		if m.Allow != "" {
			d.checkPolicy(key+".allow", m.Allow, ClaimsRule)
		}
	}
	d.checkUnique("machines", "machine", len(c.Machines), func(i int) string { return c.Machines[i].Name })
}

// checkMachineIssuer checks the issuer and the source of its keys.
func (d *document) checkMachineIssuer(key string, m *Machine, providers map[[2]string]string) {
	if m.JWKSURI == "" && m.JWKSFile == "" { // otherwise it is only compared
		d.checkIssuer(key+".issuer", m.Issuer)
	}
	d.checkSource(key+".jwks_uri", m.JWKSURI, "a valid JWKS URL", "for example, "+
		"https://kubernetes.default.svc/openid/v1/jwks")
	if m.JWKSURI != "" && m.JWKSFile != "" {
		d.wrongKey(key+".jwks_file", "the keys already come from jwks_uri", "set only one of the two")
	}
	if m.CAFile != "" && m.JWKSFile != "" {
		d.wrongKey(key+".ca_file", "it's unused because the keys come from jwks_file", "delete the line")
	}
	if name, found := providers[[2]string{m.Issuer, m.Audience}]; found && m.Issuer != "" {
		d.wrong(key+".audience", fmt.Sprintf("with this audience, users of provider %q could use their ID tokens "+
			"to sign in as machines", name),
			"have the issuer use a different audience for these tokens")
	}
}

// checkMachineRules checks which tokens may sign in.
func (d *document) checkMachineRules(key string, m *Machine) {
	if len(m.Subjects) == 0 && m.Allow == "" && !d.bad[key+".allow"] {
		d.wrongKey(key, "has no rule that defines which tokens can sign in", "add subjects, allow, or both")
	}
	for i, pattern := range m.Subjects {
		child := fmt.Sprintf("%s.subjects[%d]", key, i)
		switch {
		case pattern == "":
			d.wrong(child, "a subject can't be empty", "delete it")
		case !utf8.ValidString(pattern):
			d.wrong(child, "it's not valid UTF-8", "")
		case strings.Contains(pattern, "**"):
			d.wrong(child, "** means the same as *, which doesn't match : or /", "use one * per segment, or use allow")
		}
	}
	if m.MaxAge > maxTokenAge {
		d.wrong(key+".max_age", fmt.Sprintf("%s is too long", m.MaxAge), fmt.Sprintf("the maximum is %s", maxTokenAge))
	}
	d.checkAlgorithms(key, m.Algorithms)
}

func (d *document) checkAlgorithms(key string, algorithms []string) {
	for i, alg := range algorithms {
		if !signature().MatchString(alg) {
			d.wrong(fmt.Sprintf("%s.algorithms[%d]", key, i), fmt.Sprintf("%q is not an asymmetric "+
				"signature algorithm", alg), "for example, RS256, ES256, or EdDSA")
		}
	}
}
