// SPDX-License-Identifier: Apache-2.0

// Package jose verifies signed tokens (JWT, RFC 7519) from OpenID providers and other issuers, and fetches the issuers'
// keys. It's stricter than go-oidc and encoding/json; see Claims and KeySet.
//
// It's unaware of sessions and of what a token is used for.
package jose

import (
	"context"
	"crypto/fips140"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	gojose "github.com/go-jose/go-jose/v4"
)

// MaxToken is the maximum length of a token in bytes.
const MaxToken = 64 << 10

// Types of tokens: values of the header typ, in lower case and without "application/". Untyped is for tokens without this header.
const (
	Untyped      = ""
	TypeJWT      = "jwt"
	TypeAccess   = "at+jwt"       // RFC 9068
	TypeLogout   = "logout+jwt"   // OpenID Connect Back-Channel Logout 1.0
	TypeSecurity = "secevent+jwt" // RFC 8417
)

// Errors of Verifier.Verify that say which check failed. See also ErrNoKeys and ErrSignature.
var (
	ErrIssuer   = errors.New("claim iss")
	ErrAudience = errors.New("claim aud")
)

// Verifier checks what all tokens have in common. It is safe for concurrent use if nobody changes it.
type Verifier struct {
	Keys     *KeySet
	Issuer   string // the exact claim iss
	Audience string // the exact name of this recipient in the claim aud
	// TrustedAudiences may appear in the claim aud next to Audience. Any other recipient could present the token here, so a token with
	// one is refused.
	TrustedAudiences []string
	Types            []string // see CheckType
	Algorithms       []string // see Algorithms
	WaitForKeys      bool     // wait up to 10 s if the keys were fetched too often, instead of returning ErrTooManyFetches
}

// Verify returns the claims of a token after it has checked size, type, algorithm, signature, issuer and audience (RFC 8725). The caller
// must check the age: see Claims.CheckTimes. The error wraps ErrNoKeys if the token could not be checked.
func (v *Verifier) Verify(ctx context.Context, token string) (Claims, error) {
	if len(token) > MaxToken {
		return nil, fmt.Errorf("is longer than %d bytes", MaxToken)
	}
	if _, err := Unverified(token); err != nil {
		return nil, err
	}
	head, err := header(token)
	if err != nil {
		return nil, err
	}
	if err := head.checkType(v.Types); err != nil {
		return nil, err
	}
	alg, err := head.Text("alg")
	if err != nil {
		return nil, err
	}
	if !slices.Contains(v.Algorithms, alg) {
		return nil, fmt.Errorf("is signed with algorithm %q, expected %s", Printable(alg), strings.Join(v.Algorithms, ", "))
	}
	payload, err := v.Keys.verify(ctx, token, v.WaitForKeys)
	if err != nil {
		return nil, err
	}
	c, err := ParseClaims(payload)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(v.checkIssuer(c), c.CheckAudience(v.Audience, v.TrustedAudiences)); err != nil {
		return nil, err
	}
	return c, nil
}

func (v *Verifier) checkIssuer(c Claims) error {
	iss, err := c.Text("iss")
	if err == nil && iss != v.Issuer {
		err = fmt.Errorf("%w is %q, expected %q", ErrIssuer, Printable(iss), v.Issuer)
	}
	return err
}

// Unverified returns the claims of a token without checking its signature. Use it only to find out who claims to have issued the token.
//
// It refuses tokens that are not in canonical form. Decoders ignore line breaks and unused bits, so one token could otherwise be written
// in many ways (RFC 4648, section 3.5).
func Unverified(token string) (Claims, error) {
	parts := strings.Split(token, ".")
	if len(token) > MaxToken || len(parts) != 3 {
		return nil, errors.New("is not a signed token in compact form")
	}
	var payload []byte
	for i, part := range parts {
		b, err := base64.RawURLEncoding.Strict().DecodeString(part)
		if err != nil || strings.ContainsAny(part, "\r\n") {
			return nil, errors.New("is not base64url")
		}
		if i == 1 {
			payload = b
		}
	}
	return ParseClaims(payload)
}

// SignedPart returns the part of a token that is signed. Tokens are the same if this part is the same: anybody can change an ECDSA
// signature into another valid one.
func SignedPart(token string) string { return token[:max(0, strings.LastIndexByte(token, '.'))] }

// CheckType returns an error if a token is not of one of the allowed types. Otherwise a token could be used for another purpose than the
// one that its issuer signed it for (RFC 8725, section 3.11). CheckType does not check the signature.
func CheckType(token string, allowed ...string) error {
	h, err := header(token)
	if err != nil {
		return err
	}
	return h.checkType(allowed)
}

func (c Claims) checkType(allowed []string) error {
	typ, err := c.Text("typ")
	if err != nil {
		return err
	}
	if slices.Contains(allowed, strings.TrimPrefix(strings.ToLower(typ), "application/")) {
		return nil
	}
	names := slices.DeleteFunc(slices.Clone(allowed), func(t string) bool { return t == Untyped })
	return fmt.Errorf("has type %q, expected %s", Printable(typ), strings.Join(names, " or "))
}

// header returns the header of a token, which nobody has verified.
func header(token string) (Claims, error) {
	head, _, _ := strings.Cut(token, ".")
	b, err := base64.RawURLEncoding.DecodeString(head)
	if err != nil {
		return nil, errors.New("header is not base64url")
	}
	h, err := ParseClaims(b)
	if err != nil {
		return nil, fmt.Errorf("header: %w", err)
	}

	// No key from a header is ever used, but go-jose would parse it. See withoutCertificates.
	if key, ok := h["jwk"]; ok && fips140.Enforced() && hasCertificates(key) {
		return nil, errors.New("header has a key with x5c, which needs SHA-1, but GODEBUG=fips140=only forbids it")
	}
	return h, nil
}

// asymmetric are the algorithms that sign with a private key (RFC 7518, section 3.1; RFC 8037).
var asymmetric = []gojose.SignatureAlgorithm{
	gojose.RS256, gojose.RS384, gojose.RS512, gojose.ES256, gojose.ES384, gojose.ES512,
	gojose.PS256, gojose.PS384, gojose.PS512, gojose.EdDSA,
}

// Algorithms returns list, or all asymmetric algorithms if list is empty. It returns an error if list has any other algorithm: with "none" or
// HMAC, everybody who can read the key can forge tokens (RFC 8725, section 2.1).
func Algorithms(list []string) ([]string, error) {
	all := make([]string, len(asymmetric))
	for i, alg := range asymmetric {
		all[i] = string(alg)
	}
	if len(list) == 0 {
		return all, nil
	}
	for _, alg := range list {
		if !slices.Contains(all, alg) {
			return nil, fmt.Errorf("algorithms: %q is not one of %s", alg, strings.Join(all, ", "))
		}
	}
	return slices.Clone(list), nil
}

func hasCertificates(key json.RawMessage) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(key, &fields) == nil && fields["x5c"] != nil
}
