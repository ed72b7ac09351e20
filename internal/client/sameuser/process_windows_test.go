// SPDX-License-Identifier: Apache-2.0

package sameuser

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/windows"
)

func needList(*testing.T) {}

// needIPv6Owner skips the test under Wine 8, which lists IPv6 sockets without their processes.
func needIPv6Owner(t *testing.T, conn *net.TCPConn) {
	t.Helper()
	list, _ := listSockets() // the test meets the error, too

	if peer, isListed := list[peerFlow(conn)]; isListed && peer.PID == 0 {
		expect(t, conn, ErrStranger)
		t.Skip("this system names no process for an IPv6 socket")
	}
}

// Wine has one user and no times of sockets, so real connections cannot show these cases.
func TestProcessMustBeTheUsersAndOlderThanItsSocket(t *testing.T) {
	self, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		t.Fatal(err)
	}
	other, err := windows.StringToSid("S-1-5-21-1-2-3-1001")
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		user  *windows.SID
		bound time.Time
		want  error
	}{
		"own process":  {self.User.Sid, time.Now(), nil},
		"another user": {other, time.Now(), ErrStranger},
		"reused ID":    {self.User.Sid, time.Now().Add(-time.Hour), ErrStranger},
	} {
		b := binding{PID: windows.GetCurrentProcessId(), At: windows.NsecToFiletime(c.bound.UnixNano())}
		if err := b.checkUser(c.user); err != c.want {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
