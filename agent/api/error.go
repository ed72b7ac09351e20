// SPDX-License-Identifier: Apache-2.0

package api

import "errors"

// Error codes, with the HTTP status of each.
const (
	CodeBadRequest      = "bad-request"     // 400: the request is invalid
	CodeUnauthenticated = "unauthenticated" // 401: the caller didn't authenticate
	CodeForbidden       = "forbidden"       // 403: the caller isn't allowed to do this
	CodeNotFound        = "not-found"       // 404: nothing matches
	CodeTooMany         = "too-many"        // 429: a limit was reached
	CodeUnavailable     = "unavailable"     // 503: the agent can't do this right now
	CodeNotOver         = "not-over"        // 500: a kill or lock was carried out, but access may continue
	CodeUnreachable     = "unreachable"     // the agent didn't respond; only clients return this code
	CodeInternal        = "internal"        // 500: a bug; see the agent's log
)

// Error is the body of every unsuccessful response.
//
// It is also a Go error.
type Error struct {
	Code    string `json:"error"`          // see the list of error codes
	Message string `json:"message"`        // a human-readable description of what went wrong
	Hint    string `json:"hint,omitempty"` // what to do about it
	Cause   error  `json:"-"`              // not sent

	// Kill has a copy of the result of a kill or lock if the code is `not-over`. Otherwise, it is nil.
	Kill *KillResult `json:"kill,omitempty"`
	// Verdict is set if a termination request was carried out but access may continue. In that case, the body also
	// includes the fields of the route's normal response.
	Verdict *Verdict `json:"verdict,omitempty"`
}

func (e *Error) Error() string { return e.Message }

// Unwrap returns the cause, or nil.
func (e *Error) Unwrap() error { return e.Cause }

// ExceptVerdict returns nil for an error that only reports a failed verdict, and any other error unchanged. A client
// returns the order's result along with such an error, so the caller can go on to show the verdict.
func ExceptVerdict(err error) error {
	if e, ok := errors.AsType[*Error](err); ok && e.Verdict != nil {
		return nil
	}
	return err
}
