// SPDX-License-Identifier: Apache-2.0

//go:build !linux || 386 || race

package client

import "net"

// wrapRaw returns c. The race detector needs that, too: only ordinary calls tell it that a read follows a write.
func wrapRaw(c net.Conn) net.Conn { return c }
