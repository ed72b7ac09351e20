// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// These steps of TestRealAddresses change the network or the rules below open connections.

// routedSource is the address from which programs connect to a redirected IP address.
const routedSource = "240.127.64.1"

// openBoth returns working connections to the name and to the IP address of the service echo.
func (e *estate) openBoth(t *testing.T, uid int) []*net.TCPConn {
	t.Helper()
	conns := []*net.TCPConn{e.open(t, uid, echoName), e.open(t, uid, echoIP)}
	kit.Check(t, errors.Join(probe.Echo(conns[0]), probe.Echo(conns[1])))
	return conns
}

// expectResets fails the test unless programs that only wait learn of the end of their connections.
func expectResets(t *testing.T, conns []*net.TCPConn) {
	t.Helper()
	for _, conn := range conns {
		if err := probe.MustEnd(t, conn); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("the program at %s reads %v, want a reset", conn.RemoteAddr(), err)
		}
	}
}

func (e *estate) changeNetwork(t *testing.T) {
	open := e.openBoth(t, aliceID)
	moveTo := func(host byte) {
		e.line.LeaveNetwork(t)
		e.line.JoinNetwork(t, host)
	}

	moveTo(2) // the same address, so it is a pause
	kit.Check(t, errors.Join(probe.Echo(open[0]), probe.Echo(open[1])))

	for _, host := range []byte{3, 2} { // shutOut knows only the first address
		moveTo(host)
		expectResets(t, open)
		open = e.openBoth(t, aliceID)
	}
}

// addEarlierRule adds a routing rule without a priority, as some VPNs do, so it comes before ours. It leaves out the
// firewall rules of wg-quick, which block new connections.
func (e *estate) addEarlierRule(t *testing.T) {
	open := e.open(t, aliceID, echoIP)
	probe.MustWork(t, open)

	e.expect(t, rootID, "ip rule add table main", 0)
	kit.Check(t, errors.Join(probe.Echo(open), e.echo(t, aliceID, echoIP)))

	e.expect(t, rootID, "ip rule delete priority 4095", 0)
	probe.MustWork(t, open)
}

// keepDirectConnection installs an address at which a program has reached the real server, as in the office.
func (e *estate) keepDirectConnection(t *testing.T) {
	server := netip.MustParseAddrPort(startEcho(t))
	direct := e.open(t, aliceID, server.String())
	probe.MustWork(t, direct)

	plan := fmt.Sprintf(`{"agent": "office:1",
		"redirects": [{"known_as": %q, "real_addresses": [%q], "service": "a", "local_port": 1}]}`, server, server.Addr())
	e.expect(t, aliceID, "echo '"+plan+"' | sudo curfew addresses --apply", 0)
	probe.MustWork(t, direct)

	e.expect(t, aliceID, "curfew addresses --remove --agent office:1", 0, "removed")
	probe.MustWork(t, direct)
}

func (e *estate) loseRoutingRules(t *testing.T) {
	for _, part := range []string{"route", "rule"} {
		e.expect(t, rootID, "ip "+part+" flush table 12764", 0)
		e.expect(t, aliceID, "curfew status", 0, echoIP+": its routing rule is missing", "curfew addresses --install")
		kit.Check(t, e.echo(t, aliceID, echoIP))
	}

	e.expect(t, rootID, "ip route delete local "+routedSource, 0)
	e.expect(t, rootID, "ip -force -batch /etc/curfew-addresses/routes", 0) // as at boot
	e.expectNoWarning(t)
	if source := e.open(t, aliceID, echoIP).LocalAddr(); source.(*net.TCPAddr).IP.String() != routedSource {
		t.Errorf("the connection comes from %s", source)
	}
}
