// SPDX-License-Identifier: Apache-2.0

package sameuser

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/windows"
)

// clockTick is more than one step of the system's clock.
const clockTick = 20 * time.Millisecond

// judge returns nil if a process of this user has bound the other end of a connection. Windows has no redirects.
func (s sockets) judge(conn *net.TCPConn, _ []netip.AddrPort) error {
	peer, isListed := s[peerFlow(conn)]
	if !isListed {
		return ErrGone
	}

	self, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return fmt.Errorf("find your own user: %w", err)
	}

	err = peer.checkUser(self.User.Sid)
	hasNoProcess := errors.Is(err, windows.ERROR_INVALID_PARAMETER)
	switch {
	case err != nil && peer.state != stateEstablished: // a closed socket outlives its process
		return ErrGone
	case hasNoProcess, errors.Is(err, windows.ERROR_ACCESS_DENIED):
		return ErrStranger
	}
	return err
}

// checkUser returns nil if the process belongs to a user. It asks only for the rights that users also have to their
// own elevated processes.
func (b binding) checkUser(user *windows.SID) error {
	process, err := windows.OpenProcess(windows.PROCESS_QUERY_LIMITED_INFORMATION, false, b.PID)
	if err != nil {
		return fmt.Errorf("open process %d: %w", b.PID, err)
	}
	defer windows.CloseHandle(process)

	// A process can hand a socket on and end. A later process with its ID has nothing to do with that socket.
	var started, unused windows.Filetime
	if err := windows.GetProcessTimes(process, &started, &unused, &unused, &unused); err != nil {
		return fmt.Errorf("get the start time of process %d: %w", b.PID, err)
	}
	hasTime := b.At != windows.Filetime{} // Wine has none
	if hasTime && time.Duration(started.Nanoseconds()-b.At.Nanoseconds()) > clockTick {
		return ErrStranger
	}

	var token windows.Token
	if err := windows.OpenProcessToken(process, windows.TOKEN_QUERY, &token); err != nil {
		return fmt.Errorf("open the token of process %d: %w", b.PID, err)
	}
	defer token.Close()

	owner, err := token.GetTokenUser()
	if err != nil {
		return fmt.Errorf("find the user of process %d: %w", b.PID, err)
	}
	if !owner.User.Sid.Equals(user) {
		return ErrStranger
	}
	return nil
}
