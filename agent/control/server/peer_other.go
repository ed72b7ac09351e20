// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package server

import "net"

// peerOf returns an error, so that all requests are refused. The agent runs on Linux only.
func peerOf(net.Conn) peer { return peer{err: errNoCredentials} }
