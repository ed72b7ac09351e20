// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// AuthRequest is what a sign-in in a browser sends to the provider. The first three fields are secrets, and new for
// each request.
type AuthRequest struct {
	State        string // the browser brings it back to the callback
	Nonce        string // comes back in the provider's answer
	CodeVerifier string // for PKCE (RFC 7636)
	Wanted
	// Fallback is 0, or what Provider.Fallback has returned.
	Fallback int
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

// withoutZeroAge is a flag in AuthRequest.Fallback: the provider may have refused max_age=0. The rest of that number is
// the index of a variant.
const withoutZeroAge = 1 << 8

// hasZeroAge reports whether a request has max_age=0. Without it, prompt=login alone asks for an authentication. The
// answer is checked in the same way.
func (s *state) hasZeroAge(r AuthRequest) bool {
	return r.Fresh && !s.profile.RefusesZeroAge && !s.profile.ReuseAsAge && r.Fallback&withoutZeroAge == 0
}

// params returns the parameters of the authorization request (OpenID Connect Core 1.0, section 3.1.2.1).
func (w *Wanted) params(zeroAge bool) map[string]string {
	params := map[string]string{}
	if len(w.ACR) > 0 {
		params["acr_values"] = strings.Join(w.ACR, " ")
	}
	if zeroAge {
		params["max_age"] = "0" // with max_age, the answer must have auth_time
	} else if w.MaxAge > 0 {
		params["max_age"] = strconv.FormatInt(int64(w.MaxAge/time.Second), 10)
	} else if w.Timed || w.Fresh {
		params["max_age"] = anyAge
	}
	if w.Prompt {
		params["prompt"] = "login"
	}
	return params
}

// AuthURL returns the provider's page for a sign-in in a browser.
func (p *Provider) AuthURL(r AuthRequest) (string, error) {
	s, err := p.ready()
	if err != nil {
		return "", err
	}

	if r.Prompt && s.profile.ReuseAsAge && (r.MaxAge == 0 || r.MaxAge > s.profile.Reuse) {
		r.MaxAge = s.profile.Reuse
	}

	v := s.variantFor(r.Fallback)
	params := map[string]string{}
	maps.Copy(params, v.parameters)
	maps.Copy(params, s.cfg.Parameters)
	for name, value := range r.params(s.hasZeroAge(r)) {
		switch {
		case name == "prompt" && !slices.Contains(strings.Fields(params[name]), value):
			params[name] = strings.TrimSpace(value + " " + params[name])
		case name == "prompt", value == anyAge && params[name] != "":
		default:
			params[name] = value
		}
	}
	options := []oauth2.AuthCodeOption{oidc.Nonce(r.Nonce), oauth2.S256ChallengeOption(r.CodeVerifier)}
	for name, value := range params {
		if value != "" {
			options = append(options, oauth2.SetAuthURLParam(name, value))
		}
	}
	client := oauth2.Config{ClientID: s.cfg.ClientID, RedirectURL: s.cfg.RedirectURL, Scopes: v.scopes,
		Endpoint: oauth2.Endpoint{AuthURL: s.document.Authorization}}
	return client.AuthCodeURL(r.State, options...), nil
}

// variant is the scopes of a request, and the parameters that the profile adds.
type variant struct {
	scopes     []string
	parameters map[string]string
}

// variants returns the requests that a sign-in tries in turn, because a provider may refuse what the profile adds. The
// first has all of it, and the last only what the configuration asks for.
func (s *state) variants() []variant {
	base, optional := s.cfg.Scopes, []string(nil)
	if len(base) == 0 {
		base = []string{oidc.ScopeProfile, oidc.ScopeEmail}
		unlisted := func(scope string) bool { return !s.document.lists(scope) }
		optional = slices.DeleteFunc(slices.Clone(s.profile.Scopes), unlisted)
	}
	if !slices.Contains(base, oidc.ScopeOpenID) {
		base = append([]string{oidc.ScopeOpenID}, base...)
	}
	var list []variant
	for _, v := range []variant{s.offline(), {}} { // a refresh token matters more than the other scopes
		for _, more := range [][]string{optional, nil} {
			next := variant{slices.Concat(base, more, v.scopes), v.parameters}
			if !slices.ContainsFunc(list, next.equal) {
				list = append(list, next)
			}
		}
	}
	return list
}

// variantFor returns the variant for a value of AuthRequest.Fallback.
func (s *state) variantFor(fallback int) variant {
	variants := s.variants()
	return variants[min(fallback&^withoutZeroAge, len(variants)-1)] // a reload may have changed them
}

func (v variant) equal(other variant) bool {
	return slices.Equal(v.scopes, other.scopes) && maps.Equal(v.parameters, other.parameters)
}

// offline returns what a request needs for a refresh token, beyond the configured scopes.
func (s *state) offline() variant {
	switch o := s.profile.Offline; {
	case s.cfg.Revalidation.Every == 0 && !s.cfg.RequireRefreshToken:
		return variant{}
	case o.Scope == "" || slices.Contains(s.cfg.Scopes, o.Scope):
		return variant{parameters: o.Parameters}
	case len(s.cfg.Scopes) > 0 || o.IfListed && !s.document.lists(o.Scope):
		return variant{}
	default:
		return variant{[]string{o.Scope}, o.Parameters}
	}
}

// Fallback reports whether a sign-in should go on with a request that asks for less, after the provider has answered
// one with an error code. It returns the next value of AuthRequest.Fallback.
//
// The agent remembers no such refusal, because any browser can report one.
func (p *Provider) Fallback(r AuthRequest, code string) (next int, ok bool) {
	s, err := p.ready()
	if err != nil {
		return 0, false
	}
	if code == "invalid_request" && s.hasZeroAge(r) { // first, because it costs no refresh token
		return r.Fallback | withoutZeroAge, true
	}

	next = r.Fallback&^withoutZeroAge + 1
	return next, s.mayBeAboutRequest(errorCode(code)) && next < len(s.variants())
}

// FallbackAfter is Fallback for an error of Exchange. Some providers refuse a scope only then.
func (p *Provider) FallbackAfter(r AuthRequest, err error) (next int, ok bool) {
	if errors.Is(err, errorCode("not_allowed")) || errors.Is(err, errorCode("invalid_scope")) {
		return p.Fallback(r, "invalid_scope")
	}
	return 0, false
}

// mayBeAboutRequest reports whether an error code can mean that a request asks for too much.
func (s *state) mayBeAboutRequest(code errorCode) bool {
	switch code {
	case "invalid_scope", "invalid_request", "consent_required", "unauthorized_client":
		return true
	}
	return code == ErrDenied && s.profile.DeniesScopes
}
