// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func withHostsInDNS(t *testing.T, hosts ...string) {
	before := lookUpHost
	t.Cleanup(func() { lookUpHost = before })
	lookUpHost = func(_ context.Context, host string) ([]string, error) {
		if slices.Contains(hosts, host) {
			return nil, nil
		}
		return nil, errors.New("no such host")
	}
}

func TestASignInChangesNoNameThatLeadsSomewhere(t *testing.T) {
	ssh := peers.Find(t, "ssh")
	config := newSSHUser(t, "Include \"my hosts/*\"\nHost * *.gw.test\n  User alice\n")
	dir := filepath.Dir(config)
	setUp := exec.Command("sh", "-ec", `mkdir "my hosts"
		printf 'Host dev www.gw.test\n HostName a\nHost lab-*\n ProxyJump b\nMatch host x,ci\n Port 2\n' >"my hosts/all"
		ssh-keygen -qN "" -t ed25519 -f key; echo "hashed $(cat key.pub)" >known_hosts; ssh-keygen -Hf known_hosts
		echo "[known]:2222 $(cat key.pub)" >>known_hosts`)
	setUp.Dir = dir
	if out, err := setUp.CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}

	home := filepath.Join(os.Getenv("HOME"), "curfew")
	sshConfigOf(t, home, "gw.test", "ssh.db1") // a cluster
	address, _ := client.ParseAddress("gw.test")
	agent := &client.Agent{Address: address, Store: client.OpenStore(home, address)}
	services := func(names string) (list []client.Access) {
		for name := range strings.FieldsSeq(names) {
			list = append(list, client.Access{Name: name, Protocol: "ssh"})
		}
		return list
	}
	var notes strings.Builder
	a := &app{App: &cli.App{Out: io.Discard, Err: &notes}}
	if err := a.installSSHFile(agent, services("ssh.db1 lost gone.db1"), false); err != nil {
		t.Fatal(err)
	}
	expect := func(toAgent bool, hosts string) {
		t.Helper()
		for host := range strings.FieldsSeq(hosts) {
			out, err := exec.Command(ssh, "-G", "-F", config, host).Output()
			if err != nil || strings.Contains(string(out), " connect --agent ") != toAgent {
				t.Errorf("%s should lead to the agent: %t (%v)", host, toAgent, err)
			}
		}
	}

	now := services("ssh.db2 free new.db1 dev lab-1 ci hashed known nas www")
	for _, inDNS := range []string{"nas", ""} { // the second sign-in is in another network
		withHostsInDNS(t, inDNS)
		old, _ := readSSHFile(sshFilePath(dir, address))
		if _, err := a.updateSSHFile(t.Context(), agent, now, old); err != nil {
			t.Fatal(err)
		}
		expect(false, "dev lab-1 ci hashed known nas www.gw.test free.org new.org")
		expect(true, "free new.db1 new.db2.gw.test ssh.db1 ssh.db2 dev.gw.test nas.gw.test lost gone.db1 gone.db2")
	}
	if strings.Count(notes.String(), "use: ssh dev.gw.test") != 1 {
		t.Errorf("want one note about dev:\n%s", &notes)
	}

	dev := services("dev")
	if way := withInstalledNames(agent, dev)[0].Ways[0]; way.Line != "ssh dev.gw.test" {
		t.Errorf("curfew status suggests: %s", way.Line)
	}
	dev[0].Accounts = &[]string{"deploy"}
	if way := withInstalledNames(agent, dev)[0].Ways[0]; way.Line != "ssh deploy@dev.gw.test" {
		t.Errorf("curfew status suggests: %s", way.Line)
	}

	if err := a.installSSHFile(agent, now, false); err != nil || !strings.Contains(notes.String(), "also applies to dev;") {
		t.Errorf("--install should warn (%v):\n%s", err, &notes)
	}
	expect(true, "dev")
	expect(false, "lost")
}
