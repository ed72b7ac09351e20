// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package client

import (
	"net"
	"net/netip"

	"github.com/curfew-proxy/curfew/internal/client/sameuser"
)

// kernelNamesOwner says whether socketOwner works on this system.
const kernelNamesOwner = false

// listWildcards is wildcardGuard.list.
var listWildcards = sameuser.WildcardPorts

func socketOwner([]netip.AddrPort, netip.AddrPort) func() (peerSocket, error) { return nil }

func holdClosedSockets(net.Listener) {}

func releaseClosedSocket(*net.TCPConn) {}
