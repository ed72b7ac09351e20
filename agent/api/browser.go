// SPDX-License-Identifier: Apache-2.0

package api

// BrowserStatus is the answer of /.curfew/session, for the scripts of pages. It does not say who the user is.
type BrowserStatus struct {
	State string `json:"state"` // StateLive, StateEnded or StateNone
	// Left is the time until the end that Warning names. Without a warning it equals DeadlineLeft.
	Left         Seconds `json:"left_seconds"`
	DeadlineLeft Seconds `json:"deadline_left_seconds"`
	Warning      string  `json:"warning,omitempty"`    // one of the constants, if the end is near
	Extendable   bool    `json:"extendable,omitempty"` // a renewal would move the deadline
	Reason       string  `json:"reason,omitempty"`     // why the session has ended, for people
	Poll         Seconds `json:"poll_seconds"`         // when to ask again
	// Access is set if policy is about to end the use of this application. Its Left is zero if a rule has done so.
	Access *AccessEnd `json:"access,omitempty"`
}

// Values of BrowserStatus.
const (
	StateNone       = "none" // the browser has no cookie that opens a session
	WarningDeadline = "deadline"
	WarningIdle     = "idle"
)
