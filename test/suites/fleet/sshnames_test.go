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

// The catalog has ssh.NODE instead of ssh as soon as two hosts have an sshd on loopback.
func TestPlainSSHNameKeepsItsHostAndItsAccounts(t *testing.T) {
	t.Parallel()
	t.Run("at the node of her sign-in", func(t *testing.T) { testPlainSSHName(t, newFleet(t, 2)) })
	t.Run("at another node", func(t *testing.T) {
		f := newFleet(t, 3)
		f.add(t, "", func() string { return local("other", "tcp", "127.0.0.1:1") })
		testPlainSSHName(t, f)
	})
}

func testPlainSSHName(t *testing.T, f *fleet) {
	const advice = "ssh-config --install"
	add := func(account string) *harness.Node {
		authority := filepath.Join(t.TempDir(), "authority")
		harness.NewLaptop(t).MustCurfew(t, "authority", "create", authority)
		return f.add(t, "", func() string {
			sshd := peers.StartServer(t, func(c net.Conn) {
				fmt.Fprintf(c, "SSH-2.0-%s\r\n", account)
				_, _ = io.Copy(io.Discard, c)
			})
			return fmt.Sprintf("  - {name: ssh, protocol: ssh, upstream: %q, allow: 'true', authority_file: %s, "+
				"gateway_addresses: [127.0.0.1], accounts: [{name: %s, allow: 'true'}]}\n", sshd, authority, account)
		})
	}
	settings := func() string {
		files, _ := filepath.Glob(filepath.Join(f.alice.Home, ".ssh/curfew/*.conf"))
		return files[0]
	}
	// reaches looks at what ssh says of its server, its user and its certificate.
	reaches := func(host, account string) {
		t.Helper()
		ssh := f.start(t, "ssh", "-F", settings(), "-v", host)
		prints(t, ssh, "remote software version "+account)
		prints(t, ssh, "as '"+account+"'")

		file := regexp.MustCompile(`certificate file (\S+) type \d`).FindStringSubmatch(ssh.Output())
		if file == nil {
			t.Fatalf("%s has no certificate: %s", host, ssh.Output())
		}
		shown, err := exec.Command("ssh-keygen", "-Lf", file[1]).Output()
		if !strings.Contains(string(shown), " "+account+"\n") {
			t.Errorf("the certificate for %s: %v\n%s", host, err, shown)
		}
		kit.Check(t, os.Remove(file[1]))
	}

	first := add("first")
	f.signIn(t, f.Nodes[0], nil)
	f.says(t, advice, "status")
	f.says(t, "names for ssh", "ssh-config", "--install")
	reaches("ssh", "first")

	second := add("second")
	f.settle(t)
	for _, update := range []func(){
		func() {},
		func() { f.alice.MustLogin(t) },
		func() { f.says(t, "names for ssh", "ssh-config", "--install") },
	} {
		update()
		reaches("ssh", "first")
		reaches("first@ssh."+first.Name, "first")
		reaches("second@ssh."+second.Name, "second")

		for _, args := range [][]string{{"status"}, {"status", "ssh"}} {
			if status := f.says(t, "first", args...); strings.Contains(status.Stdout, advice) {
				t.Errorf("it advises what she has done:\n%s", status.Stdout)
			}
		}
	}

	first.Stop(t)
	f.says(t, "names for ssh", "ssh-config", "--install")
	ssh := f.start(t, "ssh", "-F", settings(), "-v", "ssh")
	kit.Eventually(t, "ssh has given up", func() bool { return exited(ssh) })
	if output := ssh.Output(); !strings.Contains(output, "curfew") || strings.Contains(output, "version second") {
		t.Errorf("while its host is off, the plain name gives:\n%s", output)
	}
	reaches("second@ssh."+second.Name, "second")
}
