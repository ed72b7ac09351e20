// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// TrialRequest begins a trial: a sign-in that makes no session, and shows an operator how a provider behaves.
type TrialRequest struct {
	Provider string `json:"provider,omitempty"` // may be empty if only one is configured
}

// Trial is the state of a trial.
type Trial struct {
	ID       string `json:"id"`
	Provider string `json:"provider"`
	URL      string `json:"url"` // the page that the operator opens, in any browser
	Done     bool   `json:"done"`
	// Identity and Checks are set when it is done. Identity is nil if the sign-in has failed.
	Identity *session.Identity `json:"identity,omitempty"`
	Checks   []Check           `json:"checks,omitempty"`
}

// Check is one result of a trial.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail,omitempty"`
	Hint   string `json:"hint,omitempty"` // the remedy, or a limit of the result
	// Untested comes with OK: nothing is known to be wrong, but it was not tried.
	Untested bool `json:"untested,omitempty"`
}
