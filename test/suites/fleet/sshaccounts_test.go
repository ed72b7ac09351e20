// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// Each host has an account with its own name, so a certificate shows which host has signed it.
func TestSSHCertificateComesFromItsHost(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	add := func(account string) *harness.Node {
		authority := filepath.Join(t.TempDir(), "authority")
		harness.NewLaptop(t).MustCurfew(t, "authority", "create", authority)
		return f.add(t, "", func() string {
			return strings.Replace(local("ssh", "ssh", "127.0.0.1:22"), "}", ", authority_file: "+authority+
				", gateway_addresses: [127.0.0.1/32], accounts: [{name: "+account+", allow: 'true'}]}", 1)
		})
	}
	gateway := add("first")
	f.signIn(t, gateway, nil)
	config := kit.TempFile(t, "config", f.says(t, `Match host "ssh.*,`, "ssh-config").Stdout)
	later := add("second")
	f.settle(t)
	expect := func(n *harness.Node, account string) {
		t.Helper()
		ssh := f.start(t, "ssh", "-F", config, "-G", account+"@ssh."+n.Name)
		kit.Eventually(t, "ssh has read its settings", func() bool { return exited(ssh) })
		file := regexp.MustCompile(`certificatefile (.*)`).FindStringSubmatch(ssh.Output())
		if file == nil {
			t.Fatalf("%s has no certificate: %s", n.Name, ssh.Output())
		}
		path := strings.NewReplacer("%h", "ssh."+n.Name, "%r", account).Replace(file[1])
		if shown, err := exec.Command("ssh-keygen", "-Lf", path).Output(); !strings.Contains(string(shown), " "+account+"\n") {
			t.Errorf("the certificate for %s: %v\n%s", n.Name, err, shown)
		}
		kit.Check(t, os.Remove(path))
	}
	expect(gateway, "first")
	expect(later, "second")
	both := f.says(t, "ssh."+later.Name, "ssh-config").Stdout
	if !strings.Contains(both, `User "first"`) || !strings.Contains(both, `User "second"`) {
		t.Errorf("a host lacks its default user:\n%s", both)
	}
	gateway.Stop(t)
	expect(later, "second")
}

// Behind a balancer, the certificate and the tunnel can come from different replicas.
func TestSSHCertificateCountsAtEachReplica(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	authority := filepath.Join(t.TempDir(), "authority")
	harness.NewLaptop(t).MustCurfew(t, "authority", "create", authority)
	replica := func() string {
		sshd := peers.StartServer(t, func(c net.Conn) {
			fmt.Fprint(c, "SSH-2.0-test\r\n")
			_, _ = io.Copy(io.Discard, c)
		})
		return "  - {name: box, protocol: ssh, upstream: '" + sshd + "', allow: 'true', replica_group: box, " +
			"authority_file: " + authority + ", gateway_addresses: [127.0.0.1], accounts: [{name: unused, allow: " +
			"'true'}, {name: before, allow: 'true'}, {name: after, allow: 'true'}]}\n"
	}
	signer := f.add(t, "", replica)
	relay := f.add(t, "", replica)
	f.settle(t)
	f.signIn(t, signer, nil)

	f.says(t, "for before is", "ssh-certificate", "box."+signer.Name, "--account", "before")
	prints(t, f.start(t, "curfew", "connect", "--stdio", "box."+relay.Name), "SSH-2.0-test")
	f.says(t, "for after is", "ssh-certificate", "box."+signer.Name, "--account", "after")

	config := kit.Must(os.ReadFile(relay.ConfigPath()))(t)
	for account, cuts := range map[string]string{"unused": "nothing", "before": "1 conn", "after": "1 conn"} {
		without := strings.Replace(string(config), account+", allow: 'true'", account+", allow: 'false'", 1)
		kit.WriteFile(t, relay.ConfigPath(), without)
		if r := relay.MustCurfew(t, "reload", "--dry-run"); !strings.Contains(r.Stdout, "would close: "+cuts) {
			t.Errorf("the end of the account %q should cut: %s\n%s", account, cuts, r.Stdout)
		}
	}
}
