// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/curfew-proxy/curfew/agent/jose"
	"github.com/curfew-proxy/curfew/agent/session"
)

// AuthRequest is what a sign-in in a browser sends to the provider. The first three fields are secrets, and new for each request.
type AuthRequest struct {
	State        string // the browser brings it back to the callback
	Nonce        string // comes back in the provider's answer
	CodeVerifier string // for PKCE (RFC 7636)
	Wanted
}

// Wanted says how the provider shall authenticate the user. It may do something else: check its answer.
type Wanted struct {
	ACR    []string      // one of these authentication contexts
	MaxAge time.Duration // since the user was authenticated; zero: any
	Prompt bool          // authenticate the user again, instead of using single sign-on
	Fresh  bool          // and say when the user was authenticated
	Timed  bool          // say when the user was authenticated, however long ago
}

// anyAge is a value of max_age that makes a provider report auth_time, and seldom more than that: a year.
const anyAge = "31536000"

// params returns the parameters of the authorization request (OpenID Connect Core 1.0, section 3.1.2.1).
func (w *Wanted) params() map[string]string {
	params := map[string]string{}
	if len(w.ACR) > 0 {
		params["acr_values"] = strings.Join(w.ACR, " ")
	}
	if w.Fresh {
		params["max_age"] = "0" // with max_age, the answer must have auth_time
	} else if w.MaxAge > 0 {
		params["max_age"] = strconv.FormatInt(int64(w.MaxAge/time.Second), 10)
	} else if w.Timed {
		params["max_age"] = anyAge
	}
	if w.Prompt {
		params["prompt"] = "login"
	}
	return params
}

// SignIn is the result of a sign-in at a provider.
type SignIn struct {
	Identity    session.Identity
	SID         string    // the ID of the provider's own session; may be empty
	RequestedAt time.Time // when the agent requested the tokens: the claims were true then
	ReceivedAt  time.Time // when the agent had the answer
	IssuedAt    time.Time // when the provider made the answer, by its own clock; zero: unknown
	NotAfter    time.Time // the provider wants the session to end by then; zero: does not say
	Tokens      Tokens
}

// AuthURL returns the provider's page for a sign-in in a browser.
func (p *Provider) AuthURL(r AuthRequest) (string, error) {
	s, err := p.ready()
	if err != nil {
		return "", err
	}
	options := []oauth2.AuthCodeOption{oidc.Nonce(r.Nonce), oauth2.S256ChallengeOption(r.CodeVerifier)}
	for name, value := range r.params() {
		options = append(options, oauth2.SetAuthURLParam(name, value))
	}
	return s.oauth.AuthCodeURL(r.State, options...), nil
}

// Exchange trades the provider's code for tokens, and verifies them. The argument iss is the parameter of the callback with that name: it
// protects against a code that another provider has issued (RFC 9207). With an error, the result can still have tokens, which the caller
// must revoke.
func (p *Provider) Exchange(ctx context.Context, r AuthRequest, code, iss string) (SignIn, error) {
	s, err := p.ready()
	if err != nil {
		return SignIn{}, err
	}
	if (s.document.SendsIssuer || iss != "") && iss != s.cfg.Issuer {
		return SignIn{}, fmt.Errorf("parameter iss is %q, want %q", iss, s.cfg.Issuer)
	}
	requested := time.Now()
	token, err := s.oauth.Exchange(oidc.ClientContext(ctx, s.client), code, oauth2.VerifierOption(r.CodeVerifier))
	if err != nil {
		return SignIn{}, fmt.Errorf("exchange code: %w", withoutBody(err))
	}
	idToken, _ := token.Extra("id_token").(string)
	return s.signIn(ctx, Tokens{Refresh: []byte(token.RefreshToken), Access: []byte(token.AccessToken), IDToken: []byte(idToken)}, requested, r.Nonce)
}

// signIn verifies the ID token of a sign-in. The result has the tokens also if there is an error.
func (s *state) signIn(ctx context.Context, tokens Tokens, requested time.Time, nonce string) (SignIn, error) {
	if len(tokens.IDToken) == 0 {
		return SignIn{Tokens: tokens}, errors.New("the provider sent no ID token")
	}
	received := time.Now()
	id, sid, err := s.identify(ctx, string(tokens.IDToken), string(tokens.Access), nonce)
	if err != nil {
		return SignIn{Tokens: tokens}, fmt.Errorf("ID token: %w", err)
	}
	claims, _ := jose.Unverified(string(tokens.IDToken)) // identify has verified it
	issued, _ := claims.Instant("iat")
	return SignIn{Identity: id, SID: sid, RequestedAt: requested, ReceivedAt: received, IssuedAt: issued, Tokens: tokens}, nil
}

// identify returns the user and the provider's session that an ID token names.
func (s *state) identify(ctx context.Context, idToken, accessToken, nonce string) (id session.Identity, sid string, err error) {
	claims, err := s.verifyIDToken(ctx, idToken, accessToken)
	if err != nil {
		return id, "", err
	}
	if err := checkNonce(claims, nonce); err != nil {
		return id, "", err
	}
	if sid, err = claims.SessionID(); err != nil {
		return id, "", err
	}
	id, err = IdentityOf(claims, s.cfg.Issuer, s.cfg.GroupsClaim)
	return id, sid, err
}

// LogoutURL returns the provider's page for signing out in a browser (OpenID Connect RP-Initiated Logout 1.0), or "" if the provider has
// none. If the configuration has PostLogoutRedirect, the provider sends the browser to redirect afterwards, with state.
func (p *Provider) LogoutURL(idToken []byte, redirect, state string) string {
	s := p.current.Load()
	if s.document == nil || s.document.EndSession == "" {
		return ""
	}
	to, err := url.Parse(s.document.EndSession)
	if err != nil {
		return "" // discovery has checked it
	}
	q := to.Query()
	q.Set("id_token_hint", string(idToken))
	q.Set("client_id", s.cfg.ClientID)
	if s.cfg.PostLogoutRedirect {
		q.Set("post_logout_redirect_uri", redirect)
		q.Set("state", state)
	}
	to.RawQuery = q.Encode()
	return to.String()
}
