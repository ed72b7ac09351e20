// SPDX-License-Identifier: Apache-2.0

//go:build linux

package health

import (
	"errors"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Revalidation tells operators how well the providers confirm sessions.
type Revalidation struct {
	Settings *settings.Live
	Table    *session.Table
	OpenID   *openid.Providers
	SignIn   *identity.Handler
	Catalog  *catalog.Source
}

// unconfirmed counts sessions by the names of their providers. Unrevocable ones would go on if the provider disabled
// their users: the agent does not ask about them, and no sender of events is configured for them. Ending ones are in
// their grace time.
func (v *Revalidation) unconfirmed() (unrevocable, ending map[string]uint64) {
	c, limits := v.Settings.Load(), map[string]time.Duration{}
	unrevocable, ending = map[string]uint64{}, map[string]uint64{}
	if len(c.Providers) == 0 {
		return unrevocable, ending
	}
	for _, provider := range c.Providers {
		limits[provider.Issuer] = v.Catalog.Get().Revalidation("", provider.Issuer).OverdueAfter()
	}
	never, overdue := v.Table.CountUnconfirmed(limits)
	for _, provider := range c.Providers {
		issuer, n := provider.Issuer, never[provider.Issuer]
		if v.Catalog.Get().Timeout("", issuer) == 0 { // nothing ends a session that is no longer confirmed
			n += overdue[issuer]
		} else {
			ending[provider.Name] = uint64(overdue[issuer])
		}
		unrevocable[provider.Name] = uint64(n)
		if c.HasSender(issuer) {
			unrevocable[provider.Name] = 0
		}
		never[issuer], overdue[issuer] = 0, 0 // a session knows only its issuer: the first provider gets it
	}
	return unrevocable, ending
}

// Unrevocable returns the numbers of sessions that their providers cannot end, by provider.
func (v *Revalidation) Unrevocable() map[string]uint64 {
	counts, _ := v.unconfirmed()
	return counts
}

// Limitations returns what the providers cannot do, as far as the agent has seen it.
func (v *Revalidation) Limitations() []api.Problem {
	list := v.uncheckedProviders()
	unrevocable, ending := v.unconfirmed()
	for _, provider := range v.Settings.Load().Providers {
		about := "provider " + provider.Name
		if n := unrevocable[provider.Name]; n > 0 {
			list = append(list, api.Problem{About: about, Hint: v.Hint(provider),
				Text: sessionsAre(n) + " not being revalidated, so a user who is disabled at the provider keeps access"})
		}
		if n := ending[provider.Name]; n > 0 {
			list = append(list, api.Problem{About: about,
				Text: sessionsAre(n) + " overdue for revalidation and will expire after revalidate.grace",
				Hint: "see the agent's log; if a sign-in returned no refresh token or a node lost it, " +
					"users can run: curfew extend"})
		}
	}
	return list
}

func sessionsAre(n uint64) string {
	if n == 1 {
		return "1 session is"
	}
	return fmt.Sprint(n, " sessions are")
}

// Hint says how to make the provider's word count for its sessions.
func (v *Revalidation) Hint(c config.Provider) string {
	const otherwise = "have the provider send SCIM or signals, or shorten sessions.absolute_timeout"
	provider := v.OpenID.ByName(c.Name)
	switch {
	case provider == nil:
		return "SAML has no refresh tokens; " + otherwise
	case c.Revalidate.Every == 0:
		return "set revalidate.every"
	case provider.ScopesForRefresh() != "":
		return "the agent needs a refresh token; at the provider: " + provider.Advice().ForRefresh + "; then set `" +
			provider.ScopesForRefresh() + "`, if the provider supports these scopes"
	}
	hint := "the agent needs a refresh token; at the provider: " + provider.Advice().ForRefresh
	if c.Revalidate.Grace == 0 {
		hint += "; also set revalidate.grace for sessions whose tokens are lost"
	}
	return hint
}

// uncheckedProviders reports the providers that have never said when they authenticate users.
func (v *Revalidation) uncheckedProviders() (list []api.Problem) {
	for _, provider := range v.SignIn.Providers() {
		if unchecked, _ := v.Table.Unchecked(provider.Issuer(), nil); unchecked {
			list = append(list, api.Problem{About: "provider " + provider.Name(),
				Text: "it hasn't reported when it authenticates users (auth_time), so by default a kill also locks the user",
				Hint: "if possible, have the provider add the auth_time claim to ID tokens"})
		}
	}
	return list
}

// ClientProblems reports the providers that refuse the agent's client or its requests, or whose discovery fails.
func (v *Revalidation) ClientProblems() (list []api.Problem) {
	for _, provider := range v.OpenID.All() {
		if err := provider.DiscoveryError(); err != nil && provider.Ready() {
			list = append(list, api.Problem{About: "provider " + provider.Name(),
				Text: "the agent is using an earlier discovery document, which it will lose on restart: " + err.Error(),
				Hint: outage.Hint(err, "check issuer and discovery_url, and that this host can reach the provider")})
		}
		if err := provider.Problem(); err != nil {
			text := err.Error() + "; sessions aren't being revalidated"
			if provider.Revalidation().Timeout() > 0 {
				text += " and will expire after revalidate.grace"
			}
			list = append(list, api.Problem{About: "provider " + provider.Name(), Text: text, Hint: clientHint(err)})
		}
	}
	return list
}

func clientHint(err error) string {
	if errors.Is(err, openid.ErrClientRefused) {
		return "renew the client secret or key if it expired, check client_auth and the client's grant types, " +
			"then run: curfew reload"
	}
	return "see the provider's log, and test the provider with: curfew doctor --sign-in"
}
