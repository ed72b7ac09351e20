// SPDX-License-Identifier: Apache-2.0

//go:build unix

package sameuser

import (
	"maps"
	"net"
	"net/netip"
	"os/exec"
	"runtime"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func needList(t *testing.T) {
	kit.Uncached(t)
	if _, err := exec.LookPath("lsof"); err != nil {
		kit.Unavailable(t, err)
	}
}

func needIPv6Owner(*testing.T, *net.TCPConn) {}

func TestProbeOfThePortIsNoStranger(t *testing.T) {
	program, accepted := connect(t, listen(t, "127.0.0.1"))
	program.Close()
	expect(t, accepted, ErrGone)
}

func TestLaterConnectionDoesNotVouchForAResetOne(t *testing.T) {
	l := listen(t, "127.0.0.1")
	first, accepted := connect(t, l)
	if runtime.GOOS != "darwin" { // it can lose a reset that follows unread data
		_, _ = first.Write([]byte("FLUSHALL\r\n"))
	}
	_ = first.SetLinger(0)
	first.Close()
	kit.Eventually(t, "the reset has arrived", func() bool {
		connected, _ := stateOf(accepted)
		return !connected
	})

	if err := (sockets{peerFlow(accepted): true}).judge(accepted, nil); err != ErrGone {
		t.Errorf("with the same addresses in the list: %v", err)
	}
}

func TestNobodyPassesWithoutLsof(t *testing.T) {
	if runtime.GOOS == "darwin" {
		t.Skip("the path of lsof is fixed")
	}

	_, accepted := connect(t, listen(t, "127.0.0.1"))
	t.Setenv("PATH", t.TempDir())
	expect(t, accepted, exec.ErrNotFound)
}

func TestOtherDestinationPassesOnlyIfItIsRedirected(t *testing.T) {
	_, accepted := connect(t, listen(t, "127.0.0.1"))
	dialled := netip.MustParseAddrPort("127.64.0.1:5432")
	list := sockets{newFlow(accepted.RemoteAddr().(*net.TCPAddr).AddrPort(), dialled): true}

	for redirected, want := range map[string]error{"127.64.0.1:5432": nil, "127.64.0.2:5432": ErrStranger} {
		if err := list.judge(accepted, []netip.AddrPort{netip.MustParseAddrPort(redirected)}); err != want {
			t.Errorf("with a redirect of %s: %v, want %v", redirected, err, want)
		}
	}
}

// macOutput follows the source of lsof for macOS. Unlike Linux, it shows the addresses of a closed socket.
const macOutput = `p501
f3
n*:1
TST=LISTEN
f4
n[::1]:2->[::1]:1
TST=FIN_WAIT_2
TQR=0
f5
n127.0.0.1:3->127.0.0.1:1
TST=CLOSED
f6
n127.0.0.1:4->127.0.0.1:1
TST=CLOSE_WAIT
f7
TST=ESTABLISHED
`

func TestOnlyOpenSocketsCount(t *testing.T) {
	want := sockets{{netip.MustParseAddrPort("[::1]:2"), netip.MustParseAddrPort("[::1]:1")}: true}
	if got := parseLsof(macOutput); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzParseLsof(f *testing.F) {
	f.Add(macOutput)
	f.Fuzz(func(t *testing.T, output string) {
		for found := range parseLsof(output) {
			if !found.local.IsValid() || !found.remote.IsValid() {
				t.Errorf("a socket without addresses: %v", found)
			}
		}
	})
}
