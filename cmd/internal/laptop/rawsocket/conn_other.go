// SPDX-License-Identifier: Apache-2.0

//go:build !linux || 386 || race

package rawsocket

import "net"

// Wrap returns c. The race detector needs that, too: only ordinary calls tell it that a read follows a write.
func Wrap(c net.Conn) net.Conn { return c }
