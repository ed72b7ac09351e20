// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Tokens are the tokens that a provider issued at one sign-in. They must be sent to nobody but that provider, and wiped when they are no
// longer needed.
//
// The strings that encoding/json makes of them cannot be wiped. The garbage collector overwrites these (see package
// memory).
type Tokens struct {
	Refresh, Access, IDToken []byte

	Issued time.Time    // when the agent requested them; zero: unknown
	Groups GroupSources // where the provider has reported the user's groups
}

// Subject returns the user whom the ID token names, or "". It does not verify the token.
func (t *Tokens) Subject() string {
	claims, _ := jose.Unverified(string(t.IDToken)) // a malformed token has no claims
	subject, _ := claims.Subject()
	return subject
}

// Wipe overwrites and drops the tokens.
func (t *Tokens) Wipe() {
	for _, b := range []*[]byte{&t.Refresh, &t.Access, &t.IDToken} {
		clear(*b)
		*b = nil
	}
}

// Clone returns a copy. The caller must wipe it, too.
func (t *Tokens) Clone() Tokens {
	c := *t
	c.Refresh, c.Access, c.IDToken = bytes.Clone(t.Refresh), bytes.Clone(t.Access), bytes.Clone(t.IDToken)
	return c
}

// Empty reports whether there is neither a refresh token nor an access token, and so nothing to revoke.
func (t *Tokens) Empty() bool { return len(t.Refresh) == 0 && len(t.Access) == 0 }

// String keeps tokens out of logs.
func (t Tokens) String() string { return "[tokens]" }

// GoString keeps tokens out of logs.
func (t Tokens) GoString() string { return "[tokens]" }

// ErrCannotRevoke means that the provider has no revocation endpoint, or does not revoke tokens of this type.
var ErrCannotRevoke = errors.New("the provider cannot revoke it")

// errTokenType is the answer for tokens that the provider does not revoke (RFC 7009, section 2.2.1). These are access tokens that services
// check without asking the provider.
const errTokenType = errorCode("unsupported_token_type")

// Revoke revokes tokens at the provider (RFC 7009), also if the provider was removed from the configuration. The refresh token is first,
// because most providers then revoke all tokens of the sign-in.
//
// If the provider has confirmed, or cannot revoke the tokens, they are wiped. After any other error they are left for another attempt. It
// is no error if only the access token cannot be revoked: it expires soon.
func (p *Provider) Revoke(ctx context.Context, tokens *Tokens) error {
	if tokens.Empty() {
		tokens.Wipe()
		return nil
	}
	s, err := p.discovered()
	if err != nil {
		return err
	}
	if s.document.Revocation == "" {
		tokens.Wipe()
		return ErrCannotRevoke
	}
	var result error
	for _, t := range []struct {
		kind  string
		token []byte
	}{{"refresh_token", tokens.Refresh}, {"access_token", tokens.Access}} {
		if len(t.token) == 0 {
			continue
		}
		err := s.revokeToken(ctx, t.kind, t.token)
		if err != nil && !errors.Is(err, errTokenType) {
			return fmt.Errorf("revoke %s: %w", t.kind, err)
		}
		if err != nil && (t.kind == "refresh_token" || len(tokens.Refresh) == 0) {
			result = fmt.Errorf("%w: %s: %w", ErrCannotRevoke, t.kind, err)
		}
	}
	tokens.Wipe()
	return result
}

func (s *state) revokeToken(ctx context.Context, kind string, token []byte) error {
	return s.post(ctx, s.document.Revocation, url.Values{"token": {string(token)}, "token_type_hint": {kind}}, nil)
}
