// SPDX-License-Identifier: Apache-2.0

package api

// DeviceRequest starts a sign-in with a code that the user can enter on any device (RFC 8628). The session is bound to
// the connection's client key.
type DeviceRequest struct {
	Provider    string `json:"provider,omitempty"`     // may be empty if only one is configured
	BindAddress bool   `json:"bind_address,omitempty"` // as in LoginRequest
}

// DeviceStarted contains the code for the user to enter.
type DeviceStarted struct {
	Provider                string  `json:"provider"`
	UserCode                string  `json:"user_code"`
	VerificationURI         string  `json:"verification_uri"`
	VerificationURIComplete string  `json:"verification_uri_complete,omitempty"` // includes the code
	ExpiresIn               Seconds `json:"expires_in_seconds"`
	Interval                Seconds `json:"interval_seconds"`
	Login                   string  `json:"login"` // a secret for DevicePoll that only works with the same client key
}

// DevicePoll asks whether the user has entered the code.
type DevicePoll struct {
	Login string `json:"login"`
}

// DevicePending means that the user hasn't entered the code yet. The client should poll again after Interval.
type DevicePending struct {
	Interval Seconds `json:"interval_seconds"`
	Problem  string  `json:"problem,omitempty"` // a human-readable reason why it may take longer
}
