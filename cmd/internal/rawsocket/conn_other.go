// SPDX-License-Identifier: Apache-2.0

//go:build !linux || 386

package rawsocket

import "net"

// Wrap returns c.
func Wrap(c net.Conn) net.Conn { return c }
