// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// activeOpens is the fifth value for TCP in /proc/net/snmp.
var activeOpens = regexp.MustCompile(`Tcp:(?: -?\d+){4} (\d+)`)

// expectConnections counts the TCP connections that a line for the shell opens. The laptop must be behind a line.
func (l *laptop) expectConnections(want int, line string) {
	l.t.Helper()
	opened := func() int {
		n, err := strconv.Atoi(activeOpens.FindStringSubmatch(l.run(l.command("cat", "/proc/net/snmp")).Stdout)[1])
		kit.Check(l.t, err)
		return n
	}

	before := opened()
	l.mustRun(line)
	if got := opened() - before; got != want {
		l.t.Errorf("%s opens %d connections, want %d", line, got, want)
	}
}

func TestCommandsOpenFewConnections(t *testing.T) {
	t.Parallel()
	l := newLaptopBehind(t, newSite(t, service("echo", peers.StartEcho(t)), ""), 0)
	l.expectConnections(1, "curfew status")
	l.expectConnections(2, "curfew status echo") // one goes to the node of the service

	const browser = 3 // to the agent, the provider and the command
	const client = 3  // with the new key, the old key, and none
	l.expectConnections(browser+client, "curfew login")
}

func TestSSHStartsWithItsStoredAccounts(t *testing.T) {
	t.Parallel()
	s := newAccountSite(t)
	s.moveTo(netfault.NewLine(t, 0))
	s.mustRun("ssh -F config root@prod true")

	first := strings.Split(s.run(s.sh("grep -m1 -e '--prepare .prod' config")).Stdout, `"`)[3]
	s.expectConnections(0, first)
	s.expectConnections(2, "ssh -GF config root@prod") // the look-up, and beside it the certificate
	s.expectConnections(1, "ssh -GF config rescue@prod")
	s.expectConnections(1, "curfew ssh-certificate --prepare prod")

	// A new account works at once, and a lost one leaves ssh to the user's own keys at once.
	const certified = "ssh -GF config bin@prod 2>&1 | grep -e ^certificatefile -e 'allowed to use'"
	s.site.Reconfigure(t, "bin, allow: 'false'", "bin, allow: 'true'")
	s.expect(s.sh(certified), 0, "certificatefile")
	s.site.Reconfigure(t, "bin, allow: 'true'", "bin, allow: 'false'")
	s.expect(s.sh(certified), 1, "")

	// ssh signs in without stored accounts, and then with them.
	s.moveTo(nil)
	s.site.MustCurfew(t, "kill", "--subject", "alice")
	s.expect(s.sh("script -qec 'ssh -nF config root@staging true' /dev/null"), 0, "Opening your browser")
	s.site.MustCurfew(t, "kill", "--subject", "alice")
	s.expect(s.sh("script -qec 'ssh -nF config root@staging true' /dev/null"), 0, "Opening your browser")
}
