// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// SignIn is the result of a sign-in at a provider.
type SignIn struct {
	Identity    session.Identity
	SID         string    // the ID of the provider's own session; may be empty
	RequestedAt time.Time // when the agent requested the tokens: the claims were true then
	ReceivedAt  time.Time // when the agent had the answer
	IssuedAt    time.Time // when the provider made the answer, by its own clock; zero: unknown
	NotAfter    time.Time // the provider wants the session to end by then; zero: does not say
	Tokens      Tokens
	// UserInfoError says why Identity has only the claims of the ID token. It is nil if userinfo was read or not offered.
	UserInfoError error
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
		return SignIn{}, fmt.Errorf("parameter iss is %q, expected %q", iss, s.cfg.Issuer)
	}
	requested := time.Now()
	tokens, scopes, err := s.requestTokens(ctx, url.Values{"grant_type": {"authorization_code"}, "code": {code},
		"redirect_uri": {s.cfg.RedirectURL}, "code_verifier": {r.CodeVerifier}})
	if p.health.noteSignIn(err) {
		p.log.Error("the provider refuses the agent's client", "error", err)
	}
	if err != nil {
		return SignIn{}, fmt.Errorf("exchange code: %w", err)
	}
	return p.signIn(ctx, s, tokens, scopes, requested, r.Nonce)
}

// signIn verifies the ID token of a sign-in, and reads userinfo. The result has the tokens also if there is an error.
// The scopes are those that the token response lists.
func (p *Provider) signIn(ctx context.Context, s *state, t Tokens, scopes []string, requested time.Time,
	nonce string) (SignIn, error) {
	t.Issued = requested
	in := SignIn{RequestedAt: requested, ReceivedAt: time.Now(), Tokens: t}
	if len(t.IDToken) == 0 {
		return SignIn{Tokens: t}, errors.New("the provider sent no ID token")
	}
	if len(t.Access) == 0 {
		return SignIn{Tokens: t}, errNoAccessToken
	}
	claims, user, sid, err := s.identify(ctx, t, nonce)
	if err != nil {
		return SignIn{Tokens: t}, fmt.Errorf("ID token: %w", err)
	}
	if s.cfg.RequireRefreshToken && len(t.Refresh) == 0 {
		return SignIn{Tokens: t}, errors.New("the provider sent no refresh token, but require_refresh_token is set")
	}
	r := report{token: claims, first: claims}
	r.userInfo, in.UserInfoError = s.userInfo(ctx, t.Access, user.Subject)
	r.emailInDoubt = in.UserInfoError != nil && p.verifiedInUserInfo.Load()
	if r.userInfo["email_verified"] != nil && claims["email_verified"] == nil {
		p.verifiedInUserInfo.Store(true)
	}
	if in.Identity, err = s.merge(user, r, &in.Tokens.Groups); err != nil {
		return SignIn{Tokens: t}, err
	}
	if err := s.checkScopes(p.scopes, scopes, r); err != nil {
		return SignIn{Tokens: t}, err
	}
	if sources := in.Tokens.Groups; in.UserInfoError != nil {
		// A policy can refuse the members of a group, so nobody signs in without groups that probably exist.
		if !sources.Token && p.groupsInUserInfo.Load() || sources.hidesGroups(in.UserInfoError, false) {
			return SignIn{Tokens: t}, fmt.Errorf("the groups cannot be read: %w", in.UserInfoError)
		}
		p.log.Warn("sign-in has only the claims of the ID token", "error", in.UserInfoError)
	} else if sources.UserInfo && !sources.Token {
		p.groupsInUserInfo.Store(true)
	}
	in.SID = sid
	in.IssuedAt, _ = claims.Instant("iat") // identify has checked it
	return in, nil
}

// identify verifies the ID token of a sign-in. It returns the user's subject and authentication, and the provider's
// session.
func (s *state) identify(ctx context.Context, t Tokens, nonce string) (jose.Claims, session.Identity, string, error) {
	claims, err := s.verifyIDToken(ctx, string(t.IDToken), string(t.Access))
	if err == nil {
		err = checkNonce(claims, nonce)
	}
	if err != nil {
		return nil, session.Identity{}, "", err
	}
	sid, sidErr := claims.SessionID()
	user, err := authenticationOf(claims, s.cfg.Issuer)
	user.AuthTime = knownTime(user.AuthTime)
	return claims, user, sid, errors.Join(sidErr, err)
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
		q.Set(s.postLogoutParameter(), redirect)
		q.Set("state", state)
	}
	to.RawQuery = q.Encode()
	return to.String()
}

const standardPostLogout = "post_logout_redirect_uri"

func (s *state) postLogoutParameter() string {
	return cmp.Or(s.cfg.PostLogoutParameter, s.profile.PostLogoutParameter, standardPostLogout)
}

// StandardLogout reports whether the provider's logout follows the standard, so that browsers come back with the state.
func (p *Provider) StandardLogout() bool {
	return p.current.Load().postLogoutParameter() == standardPostLogout
}
