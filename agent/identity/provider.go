// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"net/url"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
)

// Provider is an identity provider where people sign in. It is implemented by openid.Provider and saml.Provider. A sign-in does not know which
// of them it uses.
type Provider interface {
	tokenstore.Provider
	authenticator
	availability
	Name() string
	Issuer() string
	RedirectURL() string // where the provider sends browsers back to
}

// authenticator is the part of a Provider that browsers visit. Its pages are targets for page.Navigate.
type authenticator interface {
	// AuthURL returns the provider's page for a sign-in.
	AuthURL(r openid.AuthRequest) (string, error)
	// Exchange returns the result of a sign-in. Code and iss are parameters of the callback. With an error, the result can still have
	// tokens, which the caller must revoke.
	Exchange(ctx context.Context, r openid.AuthRequest, code, iss string) (openid.SignIn, error)
	// LogoutURL returns the provider's page for signing out, or "" if it has none. Hint is Tokens.IDToken of the sign-in.
	LogoutURL(hint []byte, redirect, state string) string
}

// availability says whether a Provider can be used.
type availability interface {
	Ready() bool   // it has been reached
	WaitReady()    // for two seconds at most
	Removed() bool // from the configuration
}

// deviceProvider is a Provider that can sign users in with a code on another device.
type deviceProvider interface {
	Provider
	AllowsDevice() bool // by the configuration
	AuthorizeDevice(ctx context.Context) (openid.DeviceAuthorization, error)
	PollDevice(ctx context.Context, deviceCode, codeVerifier string) (openid.SignIn, error)
}

// devicesOf returns p as a deviceProvider, and whether it may sign users in with a code.
func devicesOf(p Provider) (d deviceProvider, allowed bool) {
	d, ok := p.(deviceProvider)
	return d, ok && d.AllowsDevice()
}

// formReceiver is a Provider whose answers arrive as forms that the browser posts from the provider's site.
type formReceiver interface {
	// Receive checks the answer to a request. It returns the parameters for the callback: code or error.
	Receive(ctx context.Context, r openid.AuthRequest, form url.Values) url.Values
}
