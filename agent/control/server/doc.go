// SPDX-License-Identifier: Apache-2.0

// Package server serves the admin API on the control socket and the main port. Its client is in package control.
//
// It owns the routes, the checks on callers, and the event stream. Package agent supplies the sessions and carries out
// requests through the interfaces in backend.go.
package server
