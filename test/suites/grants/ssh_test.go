// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func (o *office) testSSHAccount(t *testing.T) {
	o.trustAuthority(t)
	config := kit.TempFile(t, "config", o.alice.Curfew(t, "ssh-config").Stdout)
	loginAsRoot := func() *peers.Process {
		return o.start(t, "inside", "ssh", "-F", config, "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null",
			"-oBatchMode=yes", "root@box", "cat")
	}
	openTunnel := func() *peers.Process { return o.start(t, "", "curfew", "connect", "--stdio", "box") }

	mustContain(t, finalOutput(t, loginAsRoot()), o.hint())

	// The end of an account that she has not used cuts nothing.
	other := prints(t, openTunnel(), "SSH-2.0")
	mustContain(t, revoke(t, o.gateway, o.give(t)), "nothing to terminate")

	// Once she has its certificate, any of her tunnels can use it.
	id := o.give(t)
	root := prints(t, loginAsRoot(), "inside")
	mustContain(t, revoke(t, o.gateway, id), "2 connections ended", "may still be running: processes started through box")
	mustContain(t, finalOutput(t, root), "was revoked: all done")
	mustContain(t, finalOutput(t, other), "was revoked: all done")
	mustContain(t, finalOutput(t, openTunnel()), "connect again in two minutes")
}

// trustAuthority makes sshd accept only the certificates of the service box.
func (o *office) trustAuthority(t *testing.T) {
	type part struct{ Name, Content string }
	shown := o.host.MustCurfew(t, "authority", "show", "box", "--config", o.host.ConfigPath(), "-o", "json")

	for _, p := range harness.Decode[struct{ Parts []part }](t, shown).Parts {
		if p.Name == "authority" {
			kit.WriteFile(t, o.sshd.Key+".pub", "cert-authority "+p.Content)
		}
	}
}
