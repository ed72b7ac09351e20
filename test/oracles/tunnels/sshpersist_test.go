// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func TestEachShellOfAControlMasterGetsTheWarningAndTheReason(t *testing.T) {
	t.Parallel()
	server := peers.OpenSSH(t)
	site := newSite(t, service("box", server.Addr, "protocol: ssh"), "")
	l := newLaptop(t, site, nil)
	l.addSSHConfig()
	shows := func(text string, terminals ...*peers.Process) {
		t.Helper()
		for _, p := range terminals {
			kit.Eventually(t, "a terminal shows: "+text, func() bool { return strings.Contains(p.Output(), text) })
		}
	}
	open := func(rest string) *peers.Process {
		ssh := l.ssh(server, "-t", "-oControlMaster=auto", "-oControlPersist=60", "-S", l.Home+"/s", "box")
		p := l.start(l.command("script", "-qec", ssh.String()+" "+rest, "/dev/null"))
		shows("ready", p)
		return p
	}

	finished := open("true; echo ready; sleep 600") // it has started the master
	shells := []*peers.Process{open("'echo ready; sleep 600'"), open("'echo ready; sleep 600'")}

	rule := fmt.Sprintf(`allow: 'now < timestamp(%q)'`, time.Now().Add(8*time.Minute).Format(time.RFC3339))
	site.Reconfigure(t, "allow: 'true'", rule)
	l.expect(l.curfew("extend"), 0, "") // the tunnel then asks for its ends at once
	shows("your access to box expires in", shells...)

	site.MustCurfew(t, "kill", "--subject", "alice", "--reason", "laptop stolen")
	shows("laptop stolen", shells...)
	if strings.Contains(finished.Output(), "curfew") {
		t.Errorf("a terminal without a shell there shows: %s", finished.Output())
	}
}

// ssh makes the terminal raw, so a line without CR would begin where the last one has ended.
func TestReasonInAnInteractiveShellIsNoStaircase(t *testing.T) {
	t.Parallel()
	server := peers.OpenSSH(t)
	site := newSite(t, service("box", server.Addr, "protocol: ssh"), "")
	l := newLaptop(t, site, nil)
	l.addSSHConfig()
	shell := l.start(l.command("script", "-qec", l.ssh(server, "-t", "box").String()+" 'echo ready; sleep 600'", "/dev/null"))
	l.awaitOutput(shell, "ready", kit.Patience)

	site.MustCurfew(t, "kill", "--subject", "alice", "--reason", "laptop stolen")

	l.awaitOutput(shell, "hint:", kit.Patience)
	if shown := shell.Output(); strings.Count(shown, "\n") != strings.Count(shown, "\r\n") {
		t.Errorf("the terminal gets %q", shown)
	}
}
