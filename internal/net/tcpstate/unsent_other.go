// SPDX-License-Identifier: Apache-2.0

//go:build !linux && !darwin

package tcpstate

import "net"

// LimitUnsent does nothing, because this system has no TCP_NOTSENT_LOWAT.
func LimitUnsent(net.Conn, int) {}

// AwaitRoom returns immediately.
func AwaitRoom(net.Conn) {}
