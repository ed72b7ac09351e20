// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"fmt"
)

// Errors of the session table. Match them with errors.Is.
var (
	ErrUnknownKey = errors.New("no session for this client key")
	ErrTooMany    = errors.New("too many") // sessions or connections
	ErrKeyInUse   = errors.New("already has a live session; sign out first, or use a new key")
	// ErrCutoff means that a cutoff has ended all sessions of the user that are as old as the new one.
	ErrCutoff = errors.New("all earlier sessions for this identity were terminated; try again")
	// ErrNotFresh means that the user must authenticate again: see Cutoff.Fresh.
	ErrNotFresh = errors.New("the user must reauthenticate")
	// ErrCredentialUsed means that a session with another client key was created with the same token.
	ErrCredentialUsed = errors.New("the token was already used with another key")
	ErrExists         = errors.New("already exists")
	ErrNotFound       = errors.New("no such session")
	// ErrAddressShared means that sessions of several users are bound to an address.
	ErrAddressShared = errors.New("several users are bound to this address; sign in again after the others sign " +
		"out, or use curfew connect SERVICE")
	// ErrStale means that policy or claims may have changed while a connection was being admitted.
	ErrStale = errors.New("policy or claims changed")
)

// EndedError means that a session has ended.
type EndedError struct {
	ID  ID
	End End
}

func (e *EndedError) Error() string {
	msg := fmt.Sprintf("session %s ended: %s", e.ID.Short(), e.End.Reason)
	if e.End.Message != "" {
		msg += " (" + e.End.Message + ")"
	}
	return msg
}

// Refusal is an error with the Reason why a connection is refused.
type Refusal struct {
	Reason Reason
	Err    error
}

func (r *Refusal) Error() string {
	if r.Err == nil {
		return string(r.Reason)
	}
	return string(r.Reason) + ": " + r.Err.Error()
}

func (r *Refusal) Unwrap() error { return r.Err }

// Refuse returns err as a Refusal.
func Refuse(reason Reason, err error) *Refusal { return &Refusal{Reason: reason, Err: err} }

// ReasonOf returns the reason of an error, or ReasonInternal if it has none.
func ReasonOf(err error) Reason {
	var r *Refusal
	var e *EndedError
	switch {
	case errors.As(err, &r):
		return r.Reason
	case errors.As(err, &e):
		return e.End.Reason
	case errors.Is(err, ErrUnknownKey):
		return ReasonUnknownKey
	case errors.Is(err, ErrTooMany):
		return ReasonTooMany
	case errors.Is(err, ErrAddressShared):
		return ReasonAddressShared
	}
	return ReasonInternal
}

// ErrRequestDenied is in the refusal of one request to a web application that the user may use otherwise.
var ErrRequestDenied = errors.New("request")
