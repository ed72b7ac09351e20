// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/curfew-proxy/curfew/agent/jose"
	"github.com/curfew-proxy/curfew/agent/session"
)

// ErrGrantRevoked means that the provider no longer accepts a refresh token. Other errors of Refresh are outages: they say nothing about
// the user.
var ErrGrantRevoked = errors.New("the provider has revoked the grant")

// Refresh requests new tokens (RFC 6749, section 6). It returns them with the present claims of the user, from the new ID token or from
// the userinfo endpoint. If the provider says nothing about the user, it returns user.
//
// The caller must keep the new tokens, if there are any, also with an error: the provider may no longer accept the old ones.
func (p *Provider) Refresh(ctx context.Context, old Tokens, user session.Identity) (Tokens, session.Identity, error) {
	s, err := p.ready()
	if err != nil {
		return Tokens{}, user, err
	}
	token, err := s.oauth.TokenSource(oidc.ClientContext(ctx, s.client), &oauth2.Token{RefreshToken: string(old.Refresh)}).Token()
	if err != nil {
		if err = withoutBody(err); errors.Is(err, errorCode("invalid_grant")) {
			err = ErrGrantRevoked
		}
		return Tokens{}, user, fmt.Errorf("refresh: %w", err)
	}
	// The first ID token stays, because later ones are compared with it.
	tokens := Tokens{Refresh: []byte(token.RefreshToken), Access: []byte(token.AccessToken), IDToken: bytes.Clone(old.IDToken)}
	idToken, _ := token.Extra("id_token").(string)
	var claims jose.Claims
	switch {
	case idToken != "":
		claims, err = s.verifyRenewedIDToken(ctx, idToken, token.AccessToken, old.IDToken)
	case s.document.UserInfo != "":
		if claims, err = s.userInfo(ctx, token.AccessToken); err != nil {
			err = fmt.Errorf("userinfo: %w", err)
		}
	default:
		return tokens, user, nil
	}
	if err != nil {
		return tokens, user, err
	}
	now, err := s.updateIdentity(user, claims)
	return tokens, now, err
}

// updateIdentity returns the user with new claims. The claims about the authentication stay as they were if the new ones lack them.
func (s *state) updateIdentity(user session.Identity, c jose.Claims) (session.Identity, error) {
	now, err := IdentityOf(c, s.cfg.Issuer, s.cfg.GroupsClaim)
	if err != nil {
		return user, err
	}
	if now.Subject != user.Subject {
		return user, fmt.Errorf("claim sub is %q, the session is of %q", jose.Printable(now.Subject), user.Subject)
	}
	if !user.AuthTime.IsZero() || now.AuthTime.IsZero() { // a later authentication was for another session
		now.AuthTime = user.AuthTime
	}
	if now.ACR == "" {
		now.ACR = user.ACR
	}
	if now.AMR == nil {
		now.AMR = user.AMR
	}
	return now, nil
}

// userInfo returns the claims at the userinfo endpoint (OpenID Connect Core 1.0, section 5.3). The caller must compare the subject.
func (s *state) userInfo(ctx context.Context, accessToken string) (jose.Claims, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.document.UserInfo, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+accessToken)
	req.Header.Set("Accept", "application/json")
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); resp.StatusCode != http.StatusOK || kind != "application/json" {
		return nil, fmt.Errorf("the provider answered %s, %q", resp.Status, jose.Printable(kind))
	}
	return jose.ParseClaims(body)
}
