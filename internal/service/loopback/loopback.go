// SPDX-License-Identifier: Apache-2.0

// Package loopback recognizes addresses that mean another server on each host. It looks up no names.
package loopback

import (
	"net"
	"strings"
)

// Is reports whether a host:port is on the loopback interface.
func Is(hostPort string) bool {
	host, _, _ := net.SplitHostPort(hostPort) // empty after an error
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}
