// SPDX-License-Identifier: Apache-2.0

package api

// BrowserStatus is the answer of /.curfew/session, for the scripts of pages.
type BrowserStatus struct {
	State string `json:"state"` // StateLive, StateEnded or StateNone
	// Left is the time until the end that Warning names. Without a warning it equals DeadlineLeft.
	Left         Seconds `json:"left_seconds"`
	DeadlineLeft Seconds `json:"deadline_left_seconds"`
	Warning      string  `json:"warning,omitempty"`    // WarningDeadline or WarningIdle, if that end is near
	Extendable   bool    `json:"extendable,omitempty"` // a renewal would move the deadline
	Reason       string  `json:"reason,omitempty"`     // why the session has ended, for people
	Poll         Seconds `json:"poll_seconds"`         // when to ask again
	// Access is set if policy ends the use of this application within ten minutes. It has no time left if a rule
	// refuses the user now. An end that an extension would move appears only in the second half of its time.
	Access *AccessEnd `json:"access,omitempty"`
	// Grant is set if a grant ends within ten minutes, and the rule may then refuse some paths or methods.
	Grant *AccessEnd `json:"grant,omitempty"`
	// User names the user of a live session, for people.
	User string `json:"user,omitempty"`
	// Person changes only if somebody else signs in.
	Person string `json:"person,omitempty"`
	// Notice is set after an administrator has ended a connection to this application, or revoked a grant for it.
	Notice *Notice `json:"notice,omitempty"`
}

// Notice tells a user why something was taken from a session that goes on.
type Notice struct {
	Text  string  `json:"text"` // a clause with the administrator's reason
	Age   Seconds `json:"age_seconds"`
	Grant string  `json:"grant,omitempty"` // the name of the grant, if one was revoked
}

// Further values of BrowserStatus.State, and those of its Warning.
const (
	StateNone       = "none" // the browser has no cookie that opens a session
	WarningDeadline = "deadline"
	WarningIdle     = "idle"
)
