// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client/addresses"
	"github.com/curfew-proxy/curfew/internal/client/sameuser"
)

var errNoSocket = errors.New("the program already closed it or is on another network")

// checksByList says whether the owner of a connection takes a list of all sockets. It is a variable for tests.
var checksByList = !kernelNamesOwner

// peerSocket is the socket of a program that has connected to a local port.
type peerSocket struct {
	uid    uint32
	closed bool // the program has closed it
}

// peerOf looks up the socket of a program at once, and leaves a slow search to result.
func peerOf(local net.Conn) (result func() (peerSocket, error)) {
	tcp, ok := local.(*net.TCPConn)
	if !ok || !kernelNamesOwner {
		return func() (peerSocket, error) { return peerSocket{uid: uint32(os.Geteuid())}, nil }
	}
	defer releaseClosedSocket(tcp)
	return socketOwner(dialled(tcp))
}

// ownerCheck returns a function that fails unless a program of this user has made a connection to a private port. If
// the owner cannot be found, that is an error, too.
//
// Call it right after Accept, in that goroutine. A new one would wait behind the handshakes of earlier connections,
// and the kernel soon forgets the owner of a closed socket.
func ownerCheck(ctx context.Context, local net.Conn, service api.Service, private bool) func() error {
	if !private {
		return func() error { return nil }
	}
	if tcp, ok := local.(*net.TCPConn); ok && checksByList {
		return ownerCheckByList(tcp, service)
	}

	lookUp := peerOf(local)
	return func() error {
		peer, err := lookUp()
		err = judgeOwner(peer, err)
		if err == nil && peer.closed {
			ctx, cancel := context.WithTimeout(ctx, deliverTimeout)
			defer cancel()
			_ = closedPace.Wait(ctx) // returns at once if the queue is longer
		}
		return err
	}
}

// listChecker is shared by all ports, so that only one list of sockets is made at a time.
var listChecker = sameuser.NewChecker()

// ownerCheckByList is ownerCheck for macOS and Windows.
func ownerCheckByList(tcp *net.TCPConn, service api.Service) func() error {
	result := listChecker.Begin(tcp, addresses.ManualDestinations(service.KnownAddresses()))

	return func() error {
		switch err := result(); {
		case errors.Is(err, sameuser.ErrGone):
			return unknownOwner(errNoSocket)
		case err != nil:
			return unknownOwner(err)
		}
		return nil
	}
}

// tryOwnerCheck checks a connection of this process, on systems where the check depends on a list that may be
// unavailable. After an error, a private port would refuse every program.
func tryOwnerCheck(ctx context.Context) error {
	if !checksByList {
		return nil
	}

	err := checkOwnConnection(ctx)
	if err == nil {
		return nil
	}
	return &api.Error{Code: api.CodeUnavailable, Cause: err,
		Message: fmt.Sprintf("this computer can't distinguish your programs from other users' programs: %v", err),
		Hint:    "fix that, or let all users of this computer connect to your ports with: curfew up --allow-other-users"}
}

func checkOwnConnection(ctx context.Context) error {
	l, err := listenLocal(0)
	if err != nil {
		return err
	}
	defer l.Close()

	own, err := new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())
	if err != nil {
		return err
	}
	defer own.Close()

	for {
		accepted, err := l.Accept()
		if err != nil {
			return err
		}
		defer accepted.Close()

		if accepted.RemoteAddr().String() == own.LocalAddr().String() { // a port scan can be faster
			return listChecker.Begin(accepted.(*net.TCPConn), nil)()
		}
	}
}

// closedPace spreads the handshakes for programs that have closed already. A burst would keep Accept from the processors.
var closedPace = rate.NewLimiter(300, 1)

const otherUsersHint = "to allow other users and containers, start curfew with --allow-other-users"

func unknownOwner(why error) error {
	return &api.Error{Code: api.CodeForbidden, Cause: why, Hint: otherUsersHint,
		Message: fmt.Sprintf("refused a connection from an unknown user: %v", why)}
}

func judgeOwner(peer peerSocket, err error) error {
	switch {
	case err != nil:
		return unknownOwner(err)
	case peer.uid != uint32(os.Geteuid()):
		return &api.Error{Code: api.CodeForbidden, Hint: otherUsersHint,
			Message: fmt.Sprintf("refused a connection from another user (uid %d)", peer.uid)}
	}
	return nil
}

// OnNetwork reports whether other computers can connect to a listener. Their users cannot be checked.
func OnNetwork(l net.Listener) bool {
	at, ok := l.Addr().(*net.TCPAddr)
	return ok && !at.IP.IsLoopback()
}
