// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package client

import (
	"errors"
	"net"
	"net/netip"
)

// ChecksOwner says whether local ports can keep other users out on this system.
const ChecksOwner = false

func socketOwner(_, _ netip.AddrPort) (uint32, error) { return 0, errors.ErrUnsupported }

// unsent is known only on Linux.
func unsent(*net.TCPConn) bool { return false }

// unacknowledged is known only on Linux.
func unacknowledged(net.Conn) int64 { return 0 }
