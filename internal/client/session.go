// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Status returns the session of the key in the store, also if it has ended. It wipes the key of an ended session. The error is an
// *api.Error with a hint if the user has never signed in.
func Status(ctx context.Context, agent *Agent) (api.Session, error) {
	signedIn, err := agent.SignedIn()
	if err != nil {
		if last, lastErr := agent.Store.LoadSession(); lastErr == nil && last.Ended != nil {
			return last, nil
		}
		return api.Session{}, err
	}
	return signedIn.status(ctx)
}

// status is Status for an agent with a client key: see SignedIn.
func (a *Agent) status(ctx context.Context) (sess api.Session, err error) {
	if err := a.do(ctx, http.MethodGet, api.PathSession, nil, &sess); err != nil {
		return sess, err
	}
	return sess, a.Store.SaveSession(*a.cert, sess)
}

// Logout ends the session of the key in the store, and wipes the key. If the agent does not answer, it also wipes the key, and the error
// says that the session goes on. With atProvider, the answer has the page that signs the user's browser out at the provider.
func Logout(ctx context.Context, agent *Agent, atProvider bool) (api.LoggedOut, error) {
	var out api.LoggedOut
	signedIn, err := agent.SignedIn()
	if err != nil {
		return out, errors.Join(err, agent.Store.WipeKey())
	}
	path := api.PathSession
	if atProvider {
		path += "?provider=true"
	}
	err = signedIn.do(ctx, http.MethodDelete, path, nil, &out)
	var e *api.Error
	switch {
	case err == nil:
		return out, agent.Store.SaveSession(*signedIn.cert, out.Session)
	case errors.As(err, &e) && e.Code == api.CodeUnreachable:
		err = &api.Error{Code: e.Code, Cause: e.Cause,
			Message: "your key was wiped, but the agent didn't respond: " + e.Message,
			Hint: "the session stays active until it expires; an administrator can terminate it with " +
				"`curfew kill --subject NAME`"}
	}
	return out, errors.Join(err, agent.Store.WipeKey())
}

// EndedError means that the user's session has ended.
type EndedError struct {
	Reason session.Reason
	cause  *api.Error
	id     session.ID // zero if the agent no longer knows the session
}

func (e *EndedError) Error() string { return e.cause.Message }

// ExitEnded is the exit status for a session that has ended.
const ExitEnded = 4

// ExitCode returns ExitEnded.
func (e *EndedError) ExitCode() int { return ExitEnded }

// Unwrap returns an *api.Error with a hint.
func (e *EndedError) Unwrap() error { return e.cause }

// Ended returns the error for a session that has ended.
func Ended(sess api.Session) *EndedError {
	msg := "your session has ended: " + sess.Ended.Explain()
	hint := "run `curfew login` to sign in again"
	switch sess.Ended.Reason {
	case session.ReasonLocked:
		hint = lockedHint
	case session.ReasonIdle:
		hint += "; " + keepActiveHint
	}
	return &EndedError{Reason: sess.Ended.Reason, id: sess.ID,
		cause: &api.Error{Code: api.CodeSessionEnded, Message: msg, Hint: hint}}
}

const lockedHint = "ask an administrator to lift the lock, then run `curfew login`"

// explain asks the agent whether a connection broke because the session has ended. It returns an *EndedError if so, and otherwise cause.
func (a *Agent) explain(ctx context.Context, cause error) error {
	sess, err := a.status(ctx)
	var e *api.Error
	switch {
	case err == nil && sess.Ended != nil:
		return Ended(sess)
	case errors.As(err, &e) && e.Code == api.CodeUnknownKey:
		return &EndedError{Reason: session.ReasonUnknownKey, cause: &api.Error{Code: e.Code, Cause: cause,
			Message: "your session has ended, and the agent no longer has a " +
				"record of why", Hint: "run `curfew login` to sign in again"}}
	case errors.As(err, &e) && e.Code == api.CodeUnreachable:
		return errors.Join(cause, err)
	}
	return cause
}
