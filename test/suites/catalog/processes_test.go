// SPDX-License-Identifier: Apache-2.0

//go:build linux

package catalog

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// The person need not be connected: her jobs outlive her logins. test/hosts/vm has the services with the setting.
func TestKillNamesTheSSHServicesWhoseProcessesGoOn(t *testing.T) {
	t.Parallel()
	a := first(t, echo(t))
	b := join(t, a.Agent, service("box", peers.StartEcho(t), "protocol: ssh, allow: 'true'")+
		service("vault", peers.StartEcho(t), "protocol: ssh, allow: 'true'"), "")
	shows(t, a.Agent, "box", "services")

	_, creds := b.CreateSession(t, "alice", time.Hour)
	mustTunnel(t, b.Agent, creds, "box")

	names := func(at *member, flags, want string) {
		t.Helper()
		out := at.Curfew(t, strings.Fields("kill --subject alice "+flags)...)
		if out.Code > 1 || !strings.Contains(out.Stdout, want) {
			t.Errorf("kill %s: want %q: %+v", flags, want, out)
		}
	}
	wait := "--wait " + harness.Timeout.String()

	names(b, "--dry-run", "processes started through box;")
	names(a, wait, "processes started through box;")
	names(a, wait, "processes started through box;") // she has no session now
	names(b, "--local --run "+b.RunDir(), "untracked SSH hosts")

	// After a restart, b cannot know what her first session has used.
	b.Stop(t)
	b.Run(t)
	b.CreateSession(t, "alice", time.Hour)
	names(b, wait, "processes started through box, vault;")
}

// The rule no longer admits her, as after the loss of a group. The kill is made at another node.
func TestKillReportsWhatSheDidAtOtherNodes(t *testing.T) {
	t.Parallel()
	a := first(t, service("here", peers.StartEcho(t), "allow: 'true'"))
	b := join(t, a.Agent, echo(t)+service("box", peers.StartEcho(t), "protocol: ssh, allow: '1 == 1'"), "")
	shows(t, a.Agent, "box", "services")
	_, creds := b.CreateSession(t, "alice", time.Hour)
	mustTunnel(t, b.Agent, creds, "box")
	mustTunnel(t, b.Agent, creds, "echo")

	b.change(t, "1 == 1", "1 == 2")
	shows(t, a.Agent, "1 == 2", "services")

	out := a.MustCurfew(t, "kill", "--subject", "alice", "--wait", harness.Timeout.String()).Stdout
	listed := regexp.MustCompile(`alice +echo .* ` + regexp.QuoteMeta(b.Name) + `\n`).MatchString(out)
	if !listed || !strings.Contains(out, "processes started through box;") {
		t.Errorf("want her connection and her SSH host:\n%s", out)
	}
}
