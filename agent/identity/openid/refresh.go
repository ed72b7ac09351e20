// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Refresh requests new tokens (RFC 6749, section 6). It returns them with the present claims of the user, from the new
// ID token and the userinfo endpoint. If the provider says nothing about the user, it returns user. It makes no request
// while the provider has asked for a pause.
//
// The caller must keep the new tokens, if there are any, also with an error: the provider may no longer accept the old
// ones.
func (p *Provider) Refresh(ctx context.Context, old Tokens, user session.Identity) (Tokens, session.Identity, error) {
	s, err := p.ready()
	if err == nil {
		err = p.tokenPause.check()
	}
	if err != nil {
		return Tokens{}, user, err
	}
	requested, form := time.Now(), url.Values{"grant_type": {"refresh_token"}, "refresh_token": {string(old.Refresh)}}
	tokens, _, err := s.requestTokens(ctx, form)
	p.tokenPause.honour(err)
	if err = p.classify(s, err, user.Subject); p.health.noteRefresh(err) {
		p.log.Error("the provider refuses the agent's client or its request", "error", err)
	}
	if err != nil {
		return Tokens{}, user, fmt.Errorf("refresh: %w", err)
	}
	renewed := tokens.IDToken
	defer clear(renewed)
	tokens.IDToken = bytes.Clone(old.IDToken) // the first one stays, because later ones are compared with it
	tokens.Issued, tokens.Groups = requested, old.Groups
	if len(tokens.Refresh) == 0 { // the provider does not rotate it
		tokens.Refresh = bytes.Clone(old.Refresh)
	}
	if len(tokens.Access) == 0 {
		return tokens, user, fmt.Errorf("refresh: %w", errNoAccessToken)
	}
	now, err := p.currentUser(ctx, s, &tokens, renewed, user)
	if err != nil {
		return tokens, user, err
	}
	return tokens, now, nil
}

// currentUser returns the user with the claims of a refresh. Renewed is the new ID token, or empty.
func (p *Provider) currentUser(ctx context.Context, s *state, t *Tokens, renewed []byte,
	user session.Identity) (_ session.Identity, err error) {
	var r report
	r.first, _ = jose.Unverified(string(t.IDToken)) // the sign-in has verified it
	if len(renewed) > 0 {
		if r.token, err = s.verifyRenewedIDToken(ctx, string(renewed), string(t.Access), t.IDToken); err != nil {
			return user, err
		}
		if user, err = withAuthentication(user, r.token); err != nil {
			return user, err
		}
	}
	_, inToken, _ := s.groupsIn(r.token) // merge reports its error
	needed := r.token == nil || t.Groups.needUserInfo(inToken) || s.profile.RefusesAtUserInfo
	if err = p.userInfoPause.check(); err == nil {
		r.userInfo, err = s.userInfo(ctx, t.Access, user.Subject)
		p.userInfoPause.honour(err)
		if errors.Is(err, context.DeadlineExceeded) && !needed { // waiting for it would hold up other refreshes
			p.userInfoPause.extend(userInfoRest)
		}
	}
	if err != nil && needed || t.Groups.hidesGroups(err, inToken) {
		return user, err
	}
	return s.merge(user, r, &t.Groups)
}

// withAuthentication returns the user with what a renewed ID token says about the authentication.
func withAuthentication(user session.Identity, c jose.Claims) (session.Identity, error) {
	now, err := authenticationOf(c, user.Issuer)
	if err != nil {
		return user, err
	}
	if now.Subject != user.Subject {
		return user, errOtherSubject(now.Subject, user.Subject)
	}
	if user.AuthTime.IsZero() { // otherwise a later authentication was for another session
		user.AuthTime = knownTime(now.AuthTime)
	}
	if now.ACR != "" {
		user.ACR = now.ACR
	}
	if now.AMR != nil {
		user.AMR = now.AMR
	}
	return user, nil
}

func errOtherSubject(have, want string) error {
	return fmt.Errorf("claim sub is %q, but the session belongs to %q", jose.Printable(have), want)
}

// OneToken reports whether the provider keeps only the newest refresh token of each user.
func (p *Provider) OneToken() bool { return p.current.Load().profile.OneToken }
