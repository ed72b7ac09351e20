// SPDX-License-Identifier: Apache-2.0

// Package server serves the operators' API, on the control socket and at the gateway. Package control has its client.
//
// It owns the routes, the check of the caller, and the stream of events. Package agent gives it the sessions and carries
// out its requests, through the interfaces in backend.go.
package server
