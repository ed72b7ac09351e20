// SPDX-License-Identifier: Apache-2.0

// Package control is the Go client for the admin API. It connects to an agent's control socket (NewClient) or to a
// cluster over the network (NewTokenClient). Requests and responses use the types in package api.
package control
