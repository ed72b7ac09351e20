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
		Message: "this sign-in is unknown, finished or too old", Hint: "run `curfew login` again"}
	errNotBegunHere = &api.Error{Code: api.CodeLoginInvalid,
		Message: "this sign-in was begun at the identity provider", Hint: "begin it here: open the application, or run `curfew login`"}
	errOtherBrowser = &api.Error{Code: api.CodeLoginInvalid,
		Message: "this sign-in was begun in another browser, or is used up", Hint: "run `curfew login` again"}
	errCodeInvalid = &api.Error{Code: api.CodeLoginInvalid,
		Message: "the one-time code is wrong, used or too old", Hint: "run `curfew login` again"}
	errCodeNotEntered = &api.Error{Code: api.CodeLoginInvalid,
		Message: "nobody entered the code in time", Hint: "run `curfew login --device` again"}
	errTooManyLogins = &api.Error{Code: api.CodeTooMany,
		Message: "too many sign-ins are under way", Hint: "wait a minute and try again"}
	errSignOutGone = &api.Error{Code: api.CodeLoginInvalid,
		Message: "this sign-out is unknown, finished or too old", Hint: "your session here has ended when `curfew logout` said so"}
	errSessionGone = &api.Error{Code: api.CodeLoginInvalid,
		Message: "the session of this sign-in has ended, or this browser keeps no cookies"}
	errNoProvider = &api.Error{Code: api.CodeUnavailable, Message: "no identity provider is configured at this agent"}
	errInternal   = &api.Error{Code: api.CodeInternal,
		Message: "the agent could not do this", Hint: "the agent's log says why"}
)

func unavailable(p Provider) error {
	if !p.Ready() && outage.Refusal(p) != nil { // its text is not for strangers
		return &api.Error{Code: api.CodeUnavailable, Hint: "tell the operator: `curfew status`" + phrase.On +
			"the agent's host says why",
			Message: "the agent cannot use the answer or the certificate of the provider " + p.Name()}
	}
	return &api.Error{Code: api.CodeUnavailable, Message: fmt.Sprintf("the provider %s cannot be reached", p.Name()),
		Hint: "try again in a few seconds; the agent's log says why it cannot"}
}

func errNoDevice(p Provider) error {
	if _, possible := p.(deviceProvider); !possible {
		return errNoDeviceFlow(p)
	}
	return &api.Error{Code: api.CodeForbidden, Message: fmt.Sprintf("signing in with a code is switched off for the provider %s", p.Name()),
		Hint: "run `curfew login` where there is a browser; operators switch it on with device: true, and should know what that means"}
}

func errNoDeviceFlow(p Provider) error {
	return &api.Error{Code: api.CodeUnavailable, Message: "the provider " + p.Name() + " does not let users sign in with a code",
		Hint: "run `curfew login` where there is a browser"}
}

// checkProvider returns an error if a sign-in cannot go on, because a reload has changed the configuration of its provider.
func (lg *login) checkProvider() error {
	switch {
	case lg.provider.Removed():
		return &api.Error{Code: api.CodeForbidden, Message: fmt.Sprintf("the provider %s was removed from this agent's configuration", lg.provider.Name()),
			Hint: "run `curfew login` again, with another provider if there is one; or ask the operator"}
	case lg.device != nil && !lg.device.provider.AllowsDevice():
		return errNoDevice(lg.provider)
	}
	return nil
}

// notCreated returns the error for a user whose session was refused by the session table.
func notCreated(method string, err error) error {
	switch {
	case errors.Is(err, session.ErrCutoff):
		return &api.Error{Code: api.CodeForbidden, Message: "all your sessions were ended while you signed in", Cause: err, Hint: "run `curfew login` again"}
	case errors.Is(err, session.ErrNotFresh): // the credential changed a moment ago
		return errNotFresh(method, "your credential has changed", err)
	}
	return fmt.Errorf("create session: %w", err)
}

const mustAuthenticateAgain = "the provider must authenticate you again: "

func errNotFresh(method, reason string, cause error) error {
	e := &api.Error{Code: api.CodeForbidden, Message: mustAuthenticateAgain + reason, Cause: cause, Hint: "run `curfew login` again, and enter your credentials at the provider"}
	if method == session.MethodDevice {
		e.Hint = "run `curfew login` where there is a browser: with a code, the agent cannot ask the provider for that"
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
)

// describeRefusal returns a sentence for one of these codes. Pages show it instead of the description in the URL, which anybody can write.
func describeRefusal(code string) string {
	switch code {
	case refusedByProvider:
		return "the provider did not sign you in"
	case refusedLocked:
		return "an operator has locked you out"
	case refusedNotFresh:
		return "the provider must authenticate you again, and did not"
	case refusedStepUp:
		return "the provider did not authenticate you as strongly as this needs"
	}
	return "the answer of the provider is not valid"
}

// describeErrorCode returns what an error code in a callback means (RFC 6749, section 4.1.2.1).
func describeErrorCode(code string) string {
	switch code {
	case "access_denied":
		return "the sign-in was declined at the provider (access_denied)"
	case "answer_refused":
		return "the provider's answer is not valid; the agent's log says why"
	case "":
		return "the provider answered without a code"
	}
	return "the provider answered " + code
}
