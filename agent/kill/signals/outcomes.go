// SPDX-License-Identifier: Apache-2.0

package signals

import "github.com/curfew-proxy/curfew/agent/kill/scim"

// Outcomes that Config.Counts has.
const (
	// Outcomes of a security event, or of an attempt to deliver one.
	EventEnded           = "event-ended"           // the sessions of its subject were ended, if there were any
	EventReconsidered    = "event-reconsidered"    // the provider and policy were asked again about sessions
	EventIgnored         = "event-ignored"         // its type has no effect, or the configuration ignores it
	EventUnmapped        = "event-unmapped"        // its subject has an unknown format
	EventForeign         = "event-foreign"         // the transmitter may not end sessions of its subject's issuer
	EventCritical        = "event-critical"        // its subject has an unknown critical member
	EventRepeated        = "event-repeated"        // it was received before
	EventVerification    = "event-verification"    // a verification event: the stream works
	EventStreamUpdated   = "event-stream-updated"  // the transmitter has changed the status of the stream
	EventRefused         = "event-refused"         // it is not valid
	EventUnauthenticated = "event-unauthenticated" // it came without the transmitter's token
	EventLimited         = "event-limited"         // too many from its address were refused
	EventFull            = "event-full"            // too many are remembered; the transmitter has to try again
	EventUnavailable     = "event-unavailable"     // the transmitter's keys are not available; it has to try again
	EventFailed          = "event-failed"          // some sessions could not be ended; the transmitter has to try again
	PollFailed           = "poll-failed"           // the transmitter did not answer, or its answer was refused

	// Outcomes of a request of a SCIM client.
	ScimEnded           = scim.Ended        // a user was deactivated or deleted
	ScimReconsidered    = scim.Reconsidered // the groups of a user have changed
	ScimUnauthenticated = "scim-unauthenticated"
	ScimLimited         = "scim-limited"
	ScimFailed          = scim.Failed // some sessions could not be ended; the client has to try again

	// Outcomes of a request of a webhook.
	WebhookEnded           = "webhook-ended"
	WebhookRefused         = "webhook-refused"
	WebhookUnauthenticated = "webhook-unauthenticated"
	WebhookLimited         = "webhook-limited"
	WebhookFailed          = "webhook-failed" // some sessions could not be ended; the client has to try again
)
