// SPDX-License-Identifier: Apache-2.0

// Package control is the Go client of the administration API. It reaches an agent on its control socket (NewClient), or
// a cluster over the network (NewTokenClient). The requests and responses are the types of package api.
package control
