// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/curfew-proxy/curfew/agent/identity/groups"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// verifyIDToken checks an ID token by OpenID Connect Core 1.0, section 3.1.3.7, except for its nonce, and returns its claims. Package
// go-oidc checks the signature, algorithm, issuer, audience and expiry, and leaves the other checks to its caller.
func (s *state) verifyIDToken(ctx context.Context, raw, accessToken string) (jose.Claims, error) {
	if len(raw) > jose.MaxToken { // go-oidc accepts megabytes
		return nil, fmt.Errorf("is longer than %d bytes, so probably %w", jose.MaxToken, groups.ErrTooMany)
	}
	if err := jose.CheckType(raw, jose.Untyped, jose.TypeJWT); err != nil {
		return nil, err
	}
	token, err := s.verifier.Verify(oidc.ClientContext(ctx, s.client), raw)
	if err != nil {
		return nil, err
	}
	if token.AccessTokenHash != "" {
		if err := token.VerifyAccessToken(accessToken); err != nil {
			return nil, err
		}
	}
	var payload json.RawMessage
	if err := token.Claims(&payload); err != nil {
		return nil, fmt.Errorf("read claims: %w", err)
	}
	claims, err := jose.ParseClaims(payload)
	if err != nil {
		return nil, err
	}
	_, _, timesErr := claims.CheckTimes(time.Now()) // go-oidc accepts an nbf that is five minutes ahead
	return claims, errors.Join(s.checkParties(claims), timesErr)
}

// checkParties checks that the provider issued the token, and that it was issued to this client only.
func (s *state) checkParties(c jose.Claims) error {
	iss, err := c.Text("iss")
	if err != nil {
		return err
	}
	if iss != s.cfg.Issuer && "https://"+iss != s.cfg.Issuer { // go-oidc allows that for one issuer
		return fmt.Errorf("claim iss is %q, expected %q", iss, s.cfg.Issuer)
	}
	audiences, err := c.Texts("aud")
	if err != nil {
		return err
	}
	if err := c.CheckAudience(s.cfg.ClientID, s.cfg.TrustedAudiences); err != nil {
		return s.withAudiences(err, audiences)
	}
	azp, err := c.Text("azp")
	if err != nil {
		return err
	}
	if _, present := c["azp"]; (present || len(audiences) > 1) && azp != s.cfg.ClientID {
		return fmt.Errorf("claim azp is %q, expected this client", azp)
	}
	return nil
}

// checkNonce checks that an ID token was issued for this sign-in. Without a nonce in the request, the token must have none either:
// otherwise it belongs to another sign-in.
func checkNonce(c jose.Claims, want string) error {
	have, err := c.Text("nonce")
	if err != nil {
		return err
	}
	if subtle.ConstantTimeCompare([]byte(have), []byte(want)) != 1 {
		return errors.New("claim nonce doesn't match this sign-in")
	}
	return nil
}

// verifyRenewedIDToken checks the ID token of a refresh (OpenID Connect Core 1.0, section 12.2). Its auth_time may be
// later than in the first ID token, and its nonce may differ: some providers report those of the user's latest sign-in.
// The token comes straight from the provider, so no nonce has to bind it to a browser.
func (s *state) verifyRenewedIDToken(ctx context.Context, raw, accessToken string, first []byte) (jose.Claims, error) {
	claims, err := s.verifyIDToken(ctx, raw, accessToken)
	if err != nil {
		return nil, fmt.Errorf("renewed ID token: %w", err)
	}
	before, err := jose.Unverified(string(first))
	if err != nil {
		return nil, fmt.Errorf("ID token from the sign-in: %w", err)
	}
	now, err := claims.Instant("auth_time")
	if then, _ := before.Instant("auth_time"); err != nil || !knownTime(now).IsZero() && now.Before(then) {
		return nil, errors.New("renewed ID token: claim auth_time must be the time of the sign-in or later")
	}

	// A session must not gain the second factor of another sign-in, nor lose its own.
	if nonce, has := claims["nonce"]; has && !slices.Equal(nonce, before["nonce"]) {
		for _, name := range []string{"acr", "amr", "auth_time"} {
			delete(claims, name)
		}
	}
	return claims, nil
}
