// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package tcpstate

import (
	"net"
	"time"
)

// OfDescriptor returns the state of a socket without queued data.
func OfDescriptor(int) State { return State{} }

func setUserTimeout(*net.TCPConn, time.Duration) error { return nil }

// fionRead is the ioctl FIONREAD of Windows, macOS and the BSDs.
const fionRead = 0x4004667f
