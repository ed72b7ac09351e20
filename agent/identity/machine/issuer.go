// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/net/bearer"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Issuer describes an issuer of tokens, and which of its tokens may sign in.
type Issuer struct {
	Name     string // appears in requests and logs; see openid.CheckName
	Issuer   string // the exact claim iss
	Audience string // must be in the claim aud
	// TrustedAudiences may appear in the claim aud next to Audience. Any other recipient of the token could present it here, so a token
	// with one is refused.
	TrustedAudiences []string
	// Subjects are patterns for the claim sub, in which * stands for any characters except ":" and "/". Allow decides by all claims, as
	// jose.Claims.Values returns them. At least one of the two must be set, and both must accept a token.
	Subjects []string
	Allow    func(claims map[string]any) (bool, error)
	MaxAge   time.Duration // since the claim iat
	// JWKS has the issuer's keys, or JWKSURI their URL. Without both, the discovery document of the issuer says where they are.
	JWKS         []byte
	JWKSURI      string
	CA           []byte   // PEM certificates that the certificate of JWKSURI is checked against. Default: the system's
	GroupsClaim  string   // see openid.Config
	Algorithms   []string // default: all asymmetric ones
	AccessTokens bool     // also accept tokens of the type at+jwt (RFC 9068)
	OutliveToken bool     // sessions may last longer than the token
	// TrustUnverifiedEmail ignores the claim email_verified.
	TrustUnverifiedEmail bool

	// Bearer means that the tokens are for Identify, and not for SignIn.
	Bearer bool
	// Secrets are the bearer tokens of the program with the identity Owner. They take the place of an issuer.
	Secrets []string
	Owner   session.Identity
}

// issuer is a configured issuer. Only lastBearer changes, and a reload replaces the whole issuer.
type issuer struct {
	cfg      Issuer
	verifier jose.Verifier
	subjects []*regexp.Regexp // none: any subject
	secrets  bearer.Secrets

	lastBearer atomic.Pointer[recentToken]
}

func newIssuer(cfg Issuer) (*issuer, error) {
	if err := openid.CheckName(cfg.Name); err != nil {
		return nil, err
	}
	switch {
	case len(cfg.Secrets) > 0:
		return &issuer{cfg: cfg, secrets: bearer.NewSecrets(cfg.Secrets)}, nil
	case cfg.Issuer == "" || cfg.Audience == "" || cfg.MaxAge <= 0:
		return nil, errors.New("issuer, audience, or max_age: missing")
	case len(cfg.Subjects) == 0 && cfg.Allow == nil:
		return nil, errors.New("subjects or allow is required to define which tokens can sign in")
	}
	algorithms, err := jose.Algorithms(cfg.Algorithms)
	if err != nil {
		return nil, err
	}
	keys, err := cfg.keySet()
	if err != nil {
		return nil, err
	}
	i := &issuer{cfg: cfg, verifier: jose.Verifier{Keys: keys, Issuer: cfg.Issuer, Audience: cfg.Audience,
		TrustedAudiences: cfg.TrustedAudiences, Algorithms: algorithms, Types: []string{jose.Untyped, jose.TypeJWT}}}
	if cfg.AccessTokens {
		i.verifier.Types = append(i.verifier.Types, jose.TypeAccess)
	}
	for _, s := range cfg.Subjects {
		p, err := compileSubject(s)
		if err != nil {
			return nil, err
		}
		i.subjects = append(i.subjects, p)
	}
	return i, nil
}

func (c *Issuer) keySet() (*jose.KeySet, error) {
	if len(c.JWKS) > 0 {
		keys, err := jose.NewFixedKeySet(c.JWKS)
		if err != nil {
			return nil, fmt.Errorf("jwks_file: the keys %w", err)
		}
		return keys, nil
	}
	client, err := jose.NewHTTPClient(c.CA)
	if err != nil {
		return nil, err
	}
	if c.JWKSURI != "" {
		if err := jose.CheckEndpoint(c.JWKSURI); err != nil {
			return nil, fmt.Errorf("jwks_uri: %w", err)
		}
		return jose.NewKeySet(c.JWKSURI, client, time.Now), nil
	}
	if err := jose.CheckEndpoint(c.Issuer); err != nil {
		return nil, fmt.Errorf("issuer: %w", err)
	}
	return jose.NewIssuerKeySet(c.Issuer, client, time.Now), nil
}

// hasSameKeys reports whether the keys of both issuers come from the same place.
func (c *Issuer) hasSameKeys(other *Issuer) bool {
	return c.Issuer == other.Issuer && c.JWKSURI == other.JWKSURI && bytes.Equal(c.JWKS, other.JWKS) && bytes.Equal(c.CA, other.CA)
}

// compileSubject compiles a pattern of Issuer.Subjects. A * does not match separators, so that system:serviceaccount:prod:* does not match
// other namespaces.
func compileSubject(pattern string) (*regexp.Regexp, error) {
	parts := strings.Split(pattern, "*")
	for i := range parts {
		parts[i] = regexp.QuoteMeta(parts[i])
	}
	p, err := regexp.Compile(`\A` + strings.Join(parts, `[^:/]*`) + `\z`)
	if err != nil { // the pattern is not UTF-8
		return nil, fmt.Errorf("subjects: %q: %w", pattern, err)
	}
	return p, nil
}

// verifiedToken is what a valid token says.
type verifiedToken struct {
	identity        session.Identity
	credential      session.Credential
	issued, expires time.Time
}

// errDenied means that a token is valid, but that its subject or its claims may not sign in.
var errDenied = errors.New("the token is valid but isn't allowed to sign in here")

// verify checks a token. The error wraps jose.ErrNoKeys if the issuer's keys are not available, and errDenied if the token is valid.
func (i *issuer) verify(ctx context.Context, token string) (verifiedToken, error) {
	claims, err := i.verifier.Verify(ctx, token)
	if err != nil {
		return verifiedToken{}, err
	}
	now := time.Now()
	issued, expires, err := claims.CheckTimes(now)
	if err != nil {
		return verifiedToken{}, err
	}
	if age := now.Sub(issued); age > i.cfg.MaxAge {
		return verifiedToken{}, fmt.Errorf("was issued %s ago, and the limit is %s", age.Round(time.Second), i.cfg.MaxAge)
	}
	id, err := openid.IdentityOf(claims, i.cfg.Issuer, i.cfg.GroupsClaim)
	if err != nil {
		return verifiedToken{}, err
	}
	if i.cfg.TrustUnverifiedEmail {
		id = id.WithTrustedEmail()
	}
	jti, err := claims.Text("jti")
	if err != nil {
		return verifiedToken{}, err
	}
	if err := i.authorize(claims, id.Subject); err != nil {
		return verifiedToken{}, err
	}
	return verifiedToken{id, credentialOf(i.cfg.Issuer, jti, token), issued, expires}, nil
}

// authorize returns errDenied if a subject with these claims may not sign in.
func (i *issuer) authorize(c jose.Claims, subject string) error {
	matches := func(pattern *regexp.Regexp) bool { return pattern.MatchString(subject) }
	if len(i.subjects) > 0 && !slices.ContainsFunc(i.subjects, matches) {
		return fmt.Errorf("%w: no pattern in subjects matches %q", errDenied, subject)
	}
	if i.cfg.Allow == nil {
		return nil
	}
	values, err := c.Values()
	if err != nil {
		return err
	}
	allowed, err := i.cfg.Allow(values)
	if err != nil {
		return fmt.Errorf("%w: allow: %w", errDenied, err)
	}
	if !allowed {
		return fmt.Errorf("%w: allow is false", errDenied)
	}
	return nil
}

// credentialOf returns the permanent name of a token: by its jti or, if it has none, by its signed part.
func credentialOf(issuer, jti, token string) session.Credential {
	if jti != "" {
		return session.CredentialOf(issuer, "jti "+jti)
	}
	sum := sha256.Sum256([]byte(jose.SignedPart(token)))
	return session.CredentialOf(issuer, "token "+string(sum[:]))
}
