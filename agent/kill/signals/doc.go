// SPDX-License-Identifier: Apache-2.0

// Package signals receives messages that end sessions: security events of the OpenID Shared Signals Framework (RFC
// 8417) by push and by poll, users that are deactivated by SCIM, and a webhook. It checks which sender may end whose
// sessions, and manages streams of events at transmitters.
//
// It knows neither the session table nor the cluster. It ends sessions through the interface Sessions. It creates
// no session, so a stolen transmitter can only end sessions of the configured issuers. Package agent/kill/scim
// serves the SCIM requests that it has authenticated.
package signals
