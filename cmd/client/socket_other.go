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

func socketOwner(_, _ netip.AddrPort) (peerSocket, error) { return peerSocket{}, errors.ErrUnsupported }

func holdClosedSockets(net.Listener) {}

func releaseClosedSocket(*net.TCPConn) {}
