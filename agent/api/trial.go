// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// TrialRequest starts a trial, which is a sign-in that shows an administrator how a provider behaves without creating a
// session.
type TrialRequest struct {
	Provider string `json:"provider,omitempty"` // may be empty if only one is configured
}

// Trial is the state of a trial.
type Trial struct {
	ID       string `json:"id"`
	Provider string `json:"provider"`
	URL      string `json:"url"` // the page for the administrator to open in any browser
	Done     bool   `json:"done"`
	// Identity and Checks are set once the trial is done. Identity is nil if the sign-in failed.
	Identity *session.Identity `json:"identity,omitempty"`
	Checks   []Check           `json:"checks,omitempty"`
}

// Check is one result of a trial.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail,omitempty"`
	Hint   string `json:"hint,omitempty"` // how to fix the problem, or a caveat about the result
	// Untested accompanies OK when there is no known problem, but the check wasn't performed.
	Untested bool `json:"untested,omitempty"`
}
