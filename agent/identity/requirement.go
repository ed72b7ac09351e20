// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
)

// requirement is what a sign-in needs in addition to a valid answer of the provider. The zero value requires nothing.
type requirement struct {
	session.Requirement
	service string // that requires it
	prompt  bool   // the provider must authenticate the user again, instead of using its single sign-on
	fresh   bool   // and its answer must say that it did: see notFresh

	timed   bool      // the provider shall say when it authenticated the user, however long ago
	aged    bool      // the same, for sessions.max_auth_age
	extends bool      // the sign-in renews a live session
	asked   time.Time // when the provider was asked to authenticate the user; zero: it was not
}

// requirementOf returns what the next sign-in of a user needs for a service. The services are those that the user's session may use.
func requirementOf(service string, services []api.Service, user session.Identity, now time.Time) (requirement, error) {
	var names []string
	for _, s := range services {
		if s.Name == service {
			return newRequirement(service, s.Require.Requirement(), user, now), nil
		}
		names = append(names, s.Name)
	}
	e := &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("service %q doesn't exist, "+
		"or you don't have access to it", service)}
	if len(names) > 0 {
		e.Hint = "available services: " + strings.Join(names, ", ")
	}
	return requirement{}, e
}

func newRequirement(service string, r session.Requirement, user session.Identity, now time.Time) requirement {
	// Only a new authentication can change amr and auth_time. For another acr, the provider may know a better way.
	needsPrompt := session.Requirement{AMR: r.AMR, MaxAge: r.MaxAge}.Missing(user, now) != ""
	return requirement{Requirement: r, service: service, prompt: needsPrompt}
}

// keeping adds what a user has shown for other services. The new session replaces the present one, and would
// otherwise lose their connections.
func (r requirement) keeping(services []api.Service, user session.Identity) requirement {
	for _, s := range services {
		had := s.Require.Requirement().WithoutAge()
		if s.Name != r.service && !had.Empty() && had.Missing(user, time.Time{}) == "" {
			r.Requirement, r.service = both(had, r.Requirement), cmp.Or(r.service, s.Name)
		}
	}
	return r
}

// both returns a requirement that implies two others. If no acr meets both, it has those of b.
func both(a, b session.Requirement) session.Requirement {
	common := slices.DeleteFunc(slices.Clone(a.ACR), func(acr string) bool {
		return len(b.ACR) > 0 && !slices.Contains(b.ACR, acr)
	})
	if len(common) > 0 {
		b.ACR = common
	}
	if a.MaxAge > 0 && (b.MaxAge == 0 || a.MaxAge < b.MaxAge) {
		b.MaxAge = a.MaxAge
	}
	b.AMR = slices.Concat(a.AMR, b.AMR)
	return b
}

// withPrompt returns a requirement that the provider also authenticates the user in this sign-in.
func (r requirement) withPrompt(now time.Time) requirement {
	r.prompt, r.fresh, r.asked = true, true, now
	return r
}

// wanted returns what to ask the provider for.
func (r requirement) wanted() openid.Wanted {
	return openid.Wanted{ACR: r.ACR, MaxAge: r.MaxAge, Prompt: r.prompt, Fresh: r.fresh, Timed: r.timed || r.aged}
}

// check returns an error if a user was not authenticated as required. Providers may ignore acr_values, and some handle max_age wrongly.
func (r requirement) check(user session.Identity, now time.Time) error {
	if missing := r.Missing(user, now); missing != "" {
		return fmt.Errorf("the provider signed you in, but not the way %s requires: %s", r.service, missing)
	}
	return nil
}

// notFresh returns "" if the provider has authenticated the user since the user's credential changed last. Otherwise the provider's single
// sign-on may be in the hands of a thief, and notFresh returns a reason for the user.
//
// The clocks of the provider and of the sender of the change can differ by session.AuthLeeway. So an auth_time of up to a minute after the
// change counts only if the provider was asked to authenticate the user in this sign-in (requested). An earlier auth_time never counts: users
// enter the old credential to change it, and a thief with a stolen session may do the same. An honest user whose clocks differ waits a minute.
func (l *logins) notFresh(s *openid.SignIn, requested bool, method string) string {
	changed := l.cfg.Ends.FreshSince(s.Identity, s.SID)
	if changed.IsZero() {
		return ""
	}
	at, earliest := s.Identity.AuthTime, changed
	if !requested {
		earliest = changed.Add(session.AuthLeeway)
	}
	switch {
	case at.IsZero() && (requested || method == session.MethodDevice) && l.neverReportsTime(s):
		// Nothing can be checked, and a refusal would shut out everybody who ever changes a password.
	case at.IsZero():
		return "the provider didn't report when it authenticated you (auth_time)"
	case at.After(l.now().Add(session.AuthLeeway)):
		return "the provider reported an authentication time in the future (auth_time): check the clocks"
	case at.Before(earliest):
		return fmt.Sprintf("the provider authenticated you at %s, "+
			"but your credentials changed at %s", at.UTC().Format(time.TimeOnly), changed.UTC().Format(time.TimeOnly))
	}
	return ""
}

// neverReportsTime reports whether a provider has sent no auth_time, although every sign-in asks for it.
func (l *logins) neverReportsTime(s *openid.SignIn) bool {
	alwaysAsks, _ := l.cfg.Ends.Request(s.Identity.Issuer)
	return alwaysAsks && !l.cfg.Ends.Reauthentication(s.Identity, s.SID, session.MethodBrowser).Timed
}

// checkKept refuses an extension by the device flow that has less than the present session. That flow cannot ask the
// provider for a second factor.
func (l *logins) checkKept(lg *login, method string) error {
	if method != session.MethodDevice {
		return nil
	}
	old, err := l.cfg.Sessions.Newest(lg.key)
	if err != nil || old.Ended != nil {
		return nil
	}
	had := requirement{}.keeping(l.cfg.allServices(old, netip.AddrPortFrom(lg.source, 0)), old.Identity)
	if err := had.check(lg.signIn.Identity, l.now()); err != nil {
		return &api.Error{Code: api.CodeProviderFailed, Message: err.Error(),
			Hint: "your current session is still active; extend it in a browser: curfew extend"}
	}
	return nil
}
