// SPDX-License-Identifier: Apache-2.0

// Package control is the Go client of the operators' API. It reaches an agent on its control socket, or at its gateway.
// The requests and responses are the types of package api.
package control
