// SPDX-License-Identifier: Apache-2.0

// Package opa asks external policy engines whether a session may use a service, after the service's own policy has
// allowed it. An engine is an Open Policy Agent or another server that implements its REST API
// (https://www.openpolicyagent.org/docs/rest-api).
//
// The package owns the requests, their limits, and a response cache, and is unaware of connections. If an engine
// doesn't respond or its response is ambiguous, access is denied.
package opa
