// SPDX-License-Identifier: Apache-2.0

package api

import "errors"

// Codes of errors, with the HTTP status of each.
const (
	CodeBadRequest      = "bad-request"     // 400: the request is not valid
	CodeUnauthenticated = "unauthenticated" // 401: the caller did not show who it is
	CodeForbidden       = "forbidden"       // 403: the caller is not allowed to do this
	CodeNotFound        = "not-found"       // 404: nothing matches
	CodeTooMany         = "too-many"        // 429: a limit is reached
	CodeUnavailable     = "unavailable"     // 503: the agent cannot at the moment
	CodeNotOver         = "not-over"        // 500: a kill or a lock was carried out, but access may continue
	CodeUnreachable     = "unreachable"     // the agent did not answer; only clients return this
	CodeInternal        = "internal"        // 500: a bug; see the agent's log
)

// Error is the body of every answer that is not a success.
//
// It is also a Go error.
type Error struct {
	Code    string `json:"error"`          // see the codes of errors
	Message string `json:"message"`        // what went wrong, for people
	Hint    string `json:"hint,omitempty"` // what to do about it
	Cause   error  `json:"-"`              // not sent

	// Kill repeats the result of a kill or a lock with the code `not-over`. Otherwise it is nil.
	Kill *KillResult `json:"kill,omitempty"`
	// Verdict is set if an order was carried out, but access may continue. The body then also has the fields of the
	// route's normal response.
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
