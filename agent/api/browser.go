// SPDX-License-Identifier: Apache-2.0

package api

// BrowserStatus is the response from /.curfew/session, for use by scripts on web pages.
type BrowserStatus struct {
	State string `json:"state"` // StateLive, StateEnded, or StateNone
	// Left is the time until the expiration that Warning refers to. Without a warning, it equals DeadlineLeft.
	Left         Seconds `json:"left_seconds"`
	DeadlineLeft Seconds `json:"deadline_left_seconds"`
	Warning      string  `json:"warning,omitempty"`    // WarningDeadline or WarningIdle, if that expiration is near
	Extendable   bool    `json:"extendable,omitempty"` // renewing the session would move the deadline
	Reason       string  `json:"reason,omitempty"`     // a human-readable explanation of why the session ended
	Poll         Seconds `json:"poll_seconds"`         // when to poll again
	// Access is set if policy will stop allowing this application within ten minutes. It has no time left if a rule
	// already refuses the user. An expiration that extending the session would postpone only appears in the second half
	// of its period.
	Access *AccessEnd `json:"access,omitempty"`
	// Grant is set if a grant expires within ten minutes, after which the rule may refuse some paths or methods.
	Grant *AccessEnd `json:"grant,omitempty"`
	// User is the display name of a live session's user.
	User string `json:"user,omitempty"`
	// Person changes only when someone else signs in.
	Person string `json:"person,omitempty"`
	// Notice is set after an administrator closes a connection to this application or revokes a grant for it.
	Notice *Notice `json:"notice,omitempty"`
}

// Notice tells a user why they lost something even though their session is still live.
type Notice struct {
	Text  string  `json:"text"` // a clause that includes the administrator's reason
	Age   Seconds `json:"age_seconds"`
	Grant string  `json:"grant,omitempty"` // the name of the grant, if one was revoked
}

// Additional values of BrowserStatus.State, and the values of its Warning.
const (
	StateNone       = "none" // the browser has no valid session cookie
	WarningDeadline = "deadline"
	WarningIdle     = "idle"
)
