// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"context"
	"fmt"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Sessions can often do without an endpoint that a firewall hides.
const (
	userInfoTimeout = 5 * time.Second
	userInfoRest    = time.Minute // after a timeout, for refreshes
)

// userInfo returns the claims at the userinfo endpoint (OpenID Connect Core 1.0, section 5.3), or nil if there is no
// such endpoint. It returns an error unless they are about subject.
func (s *state) userInfo(ctx context.Context, accessToken []byte, subject string) (claims jose.Claims, err error) {
	if s.document.UserInfo == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, userInfoTimeout)
	defer cancel()
	if claims, err = s.readUserInfo(ctx, accessToken); err != nil {
		return nil, fmt.Errorf("userinfo: %w", err)
	}
	have, err := claims.Subject()
	if err == nil && have != subject {
		err = errOtherSubject(have, subject)
	}
	if err == nil { // groups of the wrong type must not be worse than no answer
		_, _, err = s.groupsIn(claims)
	}
	if err != nil {
		return nil, fmt.Errorf("userinfo: %w", err)
	}
	return claims, nil
}

func (s *state) readUserInfo(ctx context.Context, accessToken []byte) (jose.Claims, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.document.UserInfo, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+string(accessToken))
	resp, body, err := s.do(req)
	if err != nil {
		return nil, err
	}
	switch kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); kind {
	case "application/json":
		return jose.ParseClaims(body)
	case "application/jwt":
		claims, err := s.verifyUserInfo(ctx, strings.TrimSpace(string(body)))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", kind, err)
		}
		return claims, nil
	default:
		return nil, fmt.Errorf("the provider responded with %s, %q", resp.Status, jose.Printable(kind))
	}
}

// verifyUserInfo returns the claims of a signed answer (section 5.3.2).
func (s *state) verifyUserInfo(ctx context.Context, token string) (jose.Claims, error) {
	payload, err := s.keys.VerifySignature(ctx, token)
	if err != nil {
		return nil, err
	}
	claims, err := jose.ParseClaims(payload)
	if err != nil {
		return nil, err
	}
	return claims, s.checkParties(claims)
}
