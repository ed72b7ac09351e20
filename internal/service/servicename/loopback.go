// SPDX-License-Identifier: Apache-2.0

package servicename

import (
	"net"
	"strings"
)

// This file recognizes addresses that mean another server on each host. It looks up no names.

// IsLoopback reports whether a host:port is on the loopback interface.
func IsLoopback(hostPort string) bool {
	host, _, _ := net.SplitHostPort(hostPort) // empty after an error
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}
