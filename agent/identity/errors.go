// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"errors"
	"fmt"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// Errors for users of the sign-in API.
var (
	errLoginGone = &api.Error{Code: api.CodeLoginInvalid,
		Message: "this sign-in is unknown, already finished, or expired", Hint: "run `curfew login` again"}
	errNotBegunHere = &api.Error{Code: api.CodeLoginInvalid,
		Message: "this sign-in was started at the identity provider",
		Hint:    "start it here instead: open the application, or run `curfew login`"}
	errOtherBrowser = &api.Error{Code: api.CodeLoginInvalid,
		Message: "this sign-in was started in another browser or was already used", Hint: "run `curfew login` again"}
	errCodeInvalid = &api.Error{Code: api.CodeLoginInvalid,
		Message: "the one-time code is invalid, already used, or expired", Hint: "run `curfew login` again"}
	errCodeNotEntered = &api.Error{Code: api.CodeLoginInvalid,
		Message: "the code wasn't entered in time", Hint: "run `curfew login --device` again"}
	errTooManyLogins = &api.Error{Code: api.CodeTooMany,
		Message: "too many sign-ins are in progress", Hint: "wait a minute and try again"}
	errSignOutGone = &api.Error{Code: api.CodeLoginInvalid,
		Message: "this sign-out is unknown, already finished, or expired",
		Hint:    "if `curfew logout` reported success, your session here has already ended"}
	errSessionGone = &api.Error{Code: api.CodeLoginInvalid,
		Message: "the session for this sign-in has ended, or this browser doesn't accept cookies"}
	errNoProvider = &api.Error{Code: api.CodeUnavailable, Message: "no identity provider is configured on this agent"}
	errInternal   = &api.Error{Code: api.CodeInternal,
		Message: "the agent couldn't complete this request", Hint: "see the agent's log for details"}
)

func unavailable(p Provider) error {
	if !p.Ready() && outage.Refusal(p) != nil { // its text is not for strangers
		return &api.Error{Code: api.CodeUnavailable,
			Hint:    "contact your administrator, who can see the cause with `curfew status`" + phrase.On + "the agent's host",
			Message: "the agent can't use the response or certificate from provider " + p.Name()}
	}
	return &api.Error{Code: api.CodeUnavailable, Message: fmt.Sprintf("the provider %s cannot be reached", p.Name()),
		Hint: "try again in a few seconds; see the agent's log for details"}
}

func errNoDevice(p Provider) error {
	if _, possible := p.(deviceProvider); !possible {
		return errNoDeviceFlow(p)
	}
	return &api.Error{Code: api.CodeForbidden, Message: fmt.Sprintf("device code sign-in is disabled "+
		"for provider %s", p.Name()),
		Hint: "run `curfew login` from a computer with a browser; administrators can enable it with device: true, " +
			"but should understand the risks first"}
}

func errNoDeviceFlow(p Provider) error {
	return &api.Error{Code: api.CodeUnavailable, Message: "provider " + p.Name() + " doesn't support device code sign-in",
		Hint: "run `curfew login` from a computer with a browser"}
}

// checkProvider returns an error if a sign-in cannot go on, because a reload has changed the configuration of its provider.
func (lg *login) checkProvider() error {
	switch {
	case lg.provider.Removed():
		return &api.Error{Code: api.CodeForbidden, Message: fmt.Sprintf("provider %s was removed from this agent's "+
			"configuration", lg.provider.Name()),
			Hint: "run `curfew login` again with another provider if there is one, or ask your administrator"}
	case lg.device != nil && !lg.device.provider.AllowsDevice():
		return errNoDevice(lg.provider)
	}
	return nil
}

// notCreated returns the error for a user whose session was refused by the session table.
func notCreated(method string, err error) error {
	switch {
	case errors.Is(err, session.ErrCutoff):
		return &api.Error{Code: api.CodeForbidden, Message: "all your sessions were terminated while you " +
			"were signing in", Cause: err, Hint: "run `curfew login` again"}
	case errors.Is(err, session.ErrNotFresh): // the credential changed a moment ago
		return errNotFresh(method, "your credentials changed", err)
	}
	return fmt.Errorf("create session: %w", err)
}

const mustAuthenticateAgain = "the provider must authenticate you again: "

func errNotFresh(method, reason string, cause error) error {
	e := &api.Error{Code: api.CodeForbidden, Message: mustAuthenticateAgain + reason, Cause: cause, Hint: "run `curfew login` again and enter your credentials at the provider"}
	if method == session.MethodDevice {
		e.Hint = "run `curfew login` from a computer with a browser: with a device code, " +
			"the agent can't ask the provider to reauthenticate you"
	}
	return e
}

// Codes of refused sign-ins in redirects.
const (
	refusedByProvider = "provider_refused"
	refusedToken      = "token_refused"
	refusedNotFresh   = "not_fresh"
	refusedLocked     = "locked"
	refusedStepUp     = "step_up_refused"
	refusedScope      = "scope_withheld"
)

// describeRefusal returns a sentence for one of these codes. Pages show it instead of the description in the URL, which anybody can write.
func describeRefusal(code string) string {
	switch code {
	case refusedByProvider:
		return "the provider did not sign you in"
	case refusedLocked:
		return "an administrator locked you out"
	case refusedNotFresh:
		return "the provider was required to authenticate you again, but didn't"
	case refusedStepUp:
		return "the provider didn't authenticate you strongly enough for this service"
	case refusedScope:
		return "the sign-in lacks the email or profile scope: sign in again without editing the link, and allow both"
	}
	return "the provider's response is invalid"
}

// describeErrorCode returns what an error code in a callback means (RFC 6749, section 4.1.2.1).
func describeErrorCode(code string) string {
	switch code {
	case "access_denied":
		return "the sign-in was declined at the provider (access_denied)"
	case "answer_refused":
		return "the provider's response is invalid; see the agent's log for details"
	case "":
		return "the provider responded without a code"
	}
	return "the provider responded with " + code
}
