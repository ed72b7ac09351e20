// SPDX-License-Identifier: Apache-2.0

// Package signals receives messages that terminate sessions: pushed or polled security events from the OpenID Shared
// Signals Framework (RFC 8417), SCIM deactivations, and webhook calls. It checks which sender is allowed to terminate
// whose sessions, and manages event streams at transmitters.
//
// It has no access to the session table or the cluster, and terminates sessions through the Sessions interface. It
// never creates sessions, so a compromised transmitter can only terminate sessions from the configured issuers. Package
// agent/kill/scim serves SCIM requests once this package has authenticated them.
package signals
