// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/gateway/fleet"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/agent/kill/scim"
	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// maxListed is how many groups or services a check names.
const maxListed = 12

// Trials implements server.Trials: the sign-ins of "curfew doctor", which create no session.
type Trials struct {
	Settings     *settings.Live
	Clock        session.Clock
	SignIn       *identity.Handler
	Registry     *registry.Registry
	Authorizer   *authz.Authorizer
	SCIM         *scim.Service
	Fleet        *fleet.Fleet
	Revalidation *health.Revalidation
}

// BeginTrial implements server.Trials.
func (ts *Trials) BeginTrial(req api.TrialRequest) (api.Trial, error) {
	id, err := ts.SignIn.BeginTrial(req.Provider)
	if err != nil {
		return api.Trial{}, err
	}
	return ts.Trial(id)
}

// Trial implements server.Trials.
func (ts *Trials) Trial(id string) (api.Trial, error) {
	found, err := ts.SignIn.Trial(id)
	if err != nil {
		return api.Trial{}, err
	}
	t := api.Trial{ID: id, Provider: found.Provider.Name(), URL: found.URL, Done: found.Done}
	if !found.Done {
		return t, nil
	}
	c := ts.Settings.Load()
	i := slices.IndexFunc(c.Providers, func(c config.Provider) bool { return c.Name == t.Provider })
	if found.User == nil || i < 0 {
		failed := api.Check{Name: "sign-in", Detail: cmp.Or(found.Failure, "the provider was removed") + described(found),
			Hint: failureHint(found)}
		if i >= 0 && strings.Contains(failed.Detail, "require_refresh_token") {
			failed.Hint = ts.Revalidation.Hint(c.Providers[i])
		}
		t.Checks = []api.Check{failed}
		return t, nil
	}
	r := trialReport{Trial: found, config: c.Config, provider: c.Providers[i], refreshHint: ts.Revalidation.Hint(c.Providers[i])}
	if provider, ok := found.Provider.(*openid.Provider); ok {
		r.advice = provider.Advice()
	}
	r.provisioned = slices.ContainsFunc(c.SCIM, func(s config.SCIM) bool {
		return ts.SCIM.Finds(scim.ProvisionerConfig{Name: s.Name, Issuer: s.Issuer, UserName: s.UserName,
			ExternalID: s.ExternalID}, *found.User)
	})
	r.hasSender = c.HasSender(r.provider.Issuer)
	t.Identity = found.User
	t.Checks = slices.Concat([]api.Check{r.signIn(), r.names(), r.groups()}, ts.checkAccess(c.Config, *found.User),
		[]api.Check{r.refresh(), r.reauthentication(), r.disabledUser()})
	return t, nil
}

// described returns the provider's own words for a refusal, to be appended to a detail.
func described(t identity.Trial) string {
	if t.Description == "" {
		return ""
	}
	return fmt.Sprintf(" (the provider says: %q)", t.Description)
}

var aboutScopes = lazy.Regexp(`(?i)[ _]scope`) // as a word, not in a URL

// failureHint names the setting that helps a sign-in which has failed.
func failureHint(t identity.Trial) string {
	if line := openid.AudiencesFor(t.ExchangeError); line != "" {
		return "if the other audiences are your own applications, set `" + line + "`"
	}

	if outage.Is(t.ExchangeError) || t.Refusal == "temporarily_unavailable" {
		return "check that the provider is running and that this host can reach it, then try again"
	}

	if aboutScopes().MatchString(fmt.Sprintln(t.Refusal, t.Description, t.ExchangeError)) {
		return "allow that scope for the client at the provider, or limit scopes to the ones it's allowed; " +
			"the minimum is `scopes: [openid]`"
	}

	if t.Refusal == "access_denied" {
		return "at the provider, allow this user to use the client, and give consent if prompted"
	}
	return outage.Hint(t.ExchangeError, "check the client ID, its secret or key, and client_auth, "+
		"and make sure the provider has the redirect URL "+t.Provider.RedirectURL())
}

// checkAccess says what the rules give to a user who connects from this host.
func (ts *Trials) checkAccess(c *config.Config, user session.Identity) []api.Check {
	now := ts.Clock.Wall()
	source := netip.MustParseAddrPort("127.0.0.1:0")
	s := session.Session{Identity: user, Method: session.MethodBrowser, Created: now,
		Deadline: now.Add(c.Sessions.AbsoluteTimeout)}
	var names []string
	for _, service := range ts.Fleet.CatalogFor(s, source).Services {
		if service.Missing != "" {
			service.Name += " (after another sign-in)"
		}
		names = append(names, service.Name)
	}
	services := api.Check{Name: "services", OK: len(names) > 0, Detail: listed(names)}
	if err := ts.Registry.CheckLocks(user); err != nil {
		services.OK, services.Detail, services.Hint = false, "none: a lock applies to this user", "see: curfew locks"
	} else if !services.OK {
		services.Hint = "compare each service's allow rule with the names and groups above"
	} else if slices.ContainsFunc(c.Services, func(s config.Service) bool { return s.OPA != nil }) {
		services.Hint = "policy engines weren't queried"
	}
	return []api.Check{services, {Name: "roles", OK: true, Detail: listed(ts.Authorizer.Roles(s, source))}}
}

func listed(names []string) string {
	return cmp.Or(listing.FirstOf(names, maxListed, len(names)), "none")
}

// trialReport turns what a trial with a user has found into checks.
type trialReport struct {
	identity.Trial
	config      *config.Config
	provider    config.Provider
	advice      openid.Advice // empty for SAML
	refreshHint string
	provisioned bool // a deactivation by SCIM would apply to the user
	hasSender   bool // see Trials.HasSender
}

func (r *trialReport) signIn() api.Check {
	c := api.Check{Name: "sign-in", OK: true, Detail: "SAML"}
	if r.advice.Profile != "" {
		c.Detail = "OpenID Connect, profile " + r.advice.Profile
	}
	if r.AskedForLess {
		c.OK, c.Detail = false, c.Detail+"; the provider refused the first request, so the agent asked for less"
		if r.Failure == "" { // otherwise the description is about the second request
			c.Detail += described(r.Trial)
		}
		c.Hint = "at the provider: " + r.advice.ForRefresh + "; or set scopes"
	} else if r.UserInfoError != nil {
		c.Hint = fmt.Sprintf("only the ID token's claims are used (%v)", r.UserInfoError)
	}
	return c
}

func (r *trialReport) names() api.Check {
	u := r.User
	c := api.Check{Name: "names", OK: true, Detail: "subject " + u.Subject}
	for _, name := range [][2]string{{"name", u.Name}, {"username", u.UserName}, {"upn", u.UPN}, {"email", u.Email}} {
		if name[1] != "" {
			c.Detail += fmt.Sprintf(", %s %s", name[0], name[1])
		}
	}
	switch {
	case u.EmailUnverified:
		c.OK, c.Detail = false, c.Detail+" (not verified)"
		c.Hint = "policy and headers don't receive this address; if users can't choose their own, set trust_unverified_email"
	case u.EmailDoubted:
		c.Detail += " (not vouched for)"
		c.Hint = "rules, headers, Kubernetes, and grants don't receive this address; see docs/guides/providers.md"
	case u.UserName == "" && u.Email == "":
		c.OK = false
		c.Hint = "a kill can only find this user by subject; have the provider send an email address or username"
	}
	return c
}

func (r *trialReport) groups() api.Check {
	c := api.Check{Name: "groups", OK: len(r.User.Groups) > 0, Detail: listed(r.User.Groups)}
	if !c.OK && r.advice.Profile == "" {
		c.Hint = "if this user has groups, set attributes.groups to the attribute that lists them"
	} else if !c.OK && r.ScopesForGroups != "" {
		c.Hint = "if this user has groups, request the scope for them by setting `" + r.ScopesForGroups +
			"`; or, at the provider: " + r.advice.ForGroups + "; or set groups_claim"
	} else if !c.OK {
		c.Hint = "if this user has groups, at the provider: " + r.advice.ForGroups + "; or set groups_claim"
	}
	return c
}

func (r *trialReport) refresh() api.Check {
	c := api.Check{Name: "refresh", Hint: r.refreshHint}
	lost := slices.DeleteFunc(slices.Clone(r.User.Groups), r.Refreshed.HasGroup)
	switch {
	case !r.HasRefreshToken && r.advice.Profile != "" && r.provider.Revalidate.Every == 0:
		c.Detail = "disabled"
	case !r.HasRefreshToken:
		c.Detail = "the provider sent no refresh token"
	case r.RefreshError != nil:
		c.Detail, c.Hint = r.RefreshError.Error(), "see the provider's log; at the provider: "+r.advice.ForRefresh
	case len(lost) > 0:
		c.Detail = "it works, but doesn't report these groups, so they will be lost or never updated: " + listed(lost)
		c.Hint = "have the provider send the groups in userinfo or in every ID token"
	default:
		c.OK, c.Detail, c.Hint = true, "works", ""
	}
	return c
}

func (r *trialReport) reauthentication() api.Check {
	const lock = "; until then, keep users out with: curfew lock --subject NAME --reason TEXT"
	c := api.Check{Name: "authenticates again"}
	switch {
	case r.Failure != "":
		c.Detail = r.Failure + described(r.Trial)
		c.Hint = "make sure the provider accepts reauthentication requests, and complete both sign-ins"
	case !r.ReportsTime:
		c.Detail = "unknown: the provider doesn't report when it authenticates users, " +
			"so they may not need a password after a kill"
		c.Hint = "have the provider add the auth_time claim to ID tokens" + lock
	case !r.Reauthenticated:
		c.Detail = "the provider reported the earlier authentication, " +
			"so users can't extend a session or sign in again after one ends"
		c.Hint = "have the provider honor prompt=login (ForceAuthn in SAML), or set sessions.reauthenticate: " +
			"[] and use: curfew lock --subject NAME --reason TEXT"
	default:
		c.OK, c.Detail = true, "on request"
	}
	return c
}

func (r *trialReport) disabledUser() api.Check {
	c, every := api.Check{Name: "disabled user"}, r.provider.Revalidate.Every
	longest := r.config.Sessions.AbsoluteTimeout
	switch {
	case r.HasRefreshToken && r.RefreshError == nil && every > 0:
		outage := min(cmp.Or(openid.Revalidation(r.provider.Revalidate).Timeout(), longest), longest)
		c = untestedDisabling(fmt.Sprintf("if the provider refuses the refresh, keeps access for up to %s, "+
			"or %s while the provider is unreachable", display.Setting(min(every, longest)), display.Setting(outage)))
		if r.advice.Caveat != "" {
			c.Hint = r.advice.Caveat + "; " + c.Hint
		}
	case r.provisioned:
		c = untestedDisabling("keeps access until the directory sends the deactivation over SCIM")
	case r.hasSender:
		c.Detail = "may keep access for up to " + display.Setting(longest) + ", because no SCIM user matches this one"
		c.Hint = "provision the user, and check user_name and external_id; this trial can't test signals"
	case r.HasRefreshToken && every > 0: // all sessions end early
		c.Detail, c.Hint = "can't be told apart from other users, because refreshes don't work", "fix the refresh"
	default:
		c.Detail, c.Hint = "keeps access for up to "+display.Setting(longest), r.refreshHint
	}
	return c
}

// untestedDisabling is the check of a disabled user if all seems right. A trial disables nobody.
func untestedDisabling(expected string) api.Check {
	return api.Check{Name: "disabled user", OK: true, Untested: true, Detail: "not tested; " + expected,
		Hint: "to test it, sign in as a test user, disable that user at the provider, " +
			"and wait for the session to disappear from: curfew sessions"}
}
