// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/curfew-proxy/curfew/agent/api"
)

var errNoSocket = errors.New("its program has closed it already, or is on another network")

// peerSocket is the socket of a program that has connected to a local port.
type peerSocket struct {
	uid    uint32
	closed bool // the program has closed it
}

func peerOf(local net.Conn) (peerSocket, error) {
	tcp, ok := local.(*net.TCPConn)
	if !ok {
		return peerSocket{}, errors.ErrUnsupported
	}
	return socketOwner(tcp.RemoteAddr().(*net.TCPAddr).AddrPort(), tcp.LocalAddr().(*net.TCPAddr).AddrPort())
}

// checkOwner returns an error unless a program of this user has made a connection to a local port. If the owner cannot
// be found, that is an error, too. Without ChecksOwner, it accepts all connections.
func checkOwner(local net.Conn) error {
	tcp, ok := local.(*net.TCPConn)
	if !ok || !ChecksOwner {
		return nil
	}
	const hint = "to serve other users and containers, start curfew with --allow-other-users"
	peer, err := peerOf(tcp)
	releaseClosedSocket(tcp)
	switch {
	case err != nil:
		return &api.Error{Code: api.CodeForbidden, Cause: err, Hint: hint,
			Message: fmt.Sprintf("refused a connection whose user is unknown: %v", err)}
	case peer.uid != uint32(os.Geteuid()):
		return &api.Error{Code: api.CodeForbidden, Hint: hint,
			Message: fmt.Sprintf("refused a connection of another user (uid %d)", peer.uid)}
	}
	return nil
}

// OnNetwork reports whether other computers can connect to a listener. Their users cannot be checked.
func OnNetwork(l net.Listener) bool {
	at, ok := l.Addr().(*net.TCPAddr)
	return ok && !at.IP.IsLoopback()
}
