// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// ssh returns a command that uses the laptop's SSH configuration.
func (l *laptop) ssh(server *peers.SSH, args ...string) *exec.Cmd {
	return l.command("ssh", append([]string{"-F", l.Home + "/config", "-i", server.Key, "-oIdentitiesOnly=yes",
		"-oStrictHostKeyChecking=accept-new", "-oUserKnownHostsFile=" + l.Home + "/known_hosts"}, args...)...)
}

// addSSHConfig does what the guide says, and returns the warnings.
func (l *laptop) addSSHConfig() string {
	r := l.run(l.command("sh", "-c", "curfew ssh-config >> ~/config"))
	if r.Code != 0 {
		l.t.Fatalf("%+v", r)
	}
	return r.Stderr
}

func (l *laptop) expect(cmd *exec.Cmd, code int, text string) {
	l.t.Helper()
	if r := l.run(cmd); r.Code != code || !strings.Contains(r.Stdout+r.Stderr, text) {
		l.t.Errorf("%v: want code %d and %q, got %+v", cmd, code, text, r)
	}
}

func TestSSHUsersLearnWhyTheyAreRefused(t *testing.T) {
	t.Parallel()
	server, plain := peers.OpenSSH(t), harness.SiteAddress(t)
	site := newSite(t, service("box", server.Addr, "protocol: ssh", "plain_listen: ["+plain+"]")+
		service("off", harness.SiteAddress(t), "protocol: ssh"), "")
	l := newLaptop(t, site, nil)
	l.addSSHConfig()
	ports := l.up()
	refused := func(name, why string) {
		t.Helper()
		l.expect(l.ssh(server, "-M", "-S", l.Home+"/s", "-oControlPersist=60", name, "true"), 255, why)
		l.expect(l.ssh(server, "ssh://"+ports[name], "true"), 255, why)
	}
	l.expect(l.ssh(server, "box", "echo hello"), 0, "hello")
	l.expect(l.ssh(server, "ssh://"+plain, "true"), 255, "--bind-address")
	refused("off", "the upstream for off is unreachable")
	site.MustCurfew(t, "kill", "--subject", "alice", "--reason", "laptop stolen")
	refused("box", "laptop stolen")
	refused("box", "curfew login") // now without a key
}

func TestSSHAtATerminalOpensTheSignIn(t *testing.T) {
	t.Parallel()
	server := peers.OpenSSH(t)
	site := newSite(t, service("box", server.Addr, "protocol: ssh"), "")
	l := newLaptop(t, site, nil)
	l.addSSHConfig()
	site.MustCurfew(t, "kill", "--subject", "alice")
	ssh := l.ssh(server, "-n", "box", "echo", "hello").String()
	r := l.run(l.command("script", "-qec", ssh+" & "+ssh+" & "+ssh+"; wait", "/dev/null"))
	if strings.Count(r.Stdout, "hello") != 3 || strings.Count(r.Stdout, "Opening your browser") != 1 {
		t.Errorf("want three commands and one sign-in: %+v", r)
	}
}

// Ansible and editors pass a ConnectTimeout, which only starts to count after the commands of Match exec.
func TestSSHSignsInBeforeItsConnectTimeoutStarts(t *testing.T) {
	t.Parallel()
	server := peers.OpenSSH(t)
	site := newSite(t, service("box", server.Addr, "protocol: ssh"), "")
	l := newLaptop(t, site, nil)
	l.addSSHConfig()
	site.MustCurfew(t, "kill", "--subject", "alice")

	// With -G, ssh only reads its settings, and never starts the ProxyCommand.
	l.expect(l.ssh(server, "-G", "box"), 0, "proxycommand")
	l.expect(l.curfew("connect", "box", "--", "true"), 4, "")

	l.expect(l.command("script", "-qec", l.ssh(server, "-G", "box").String(), "/dev/null"), 0, "Opening your browser")
	l.expect(l.ssh(server, "-n", "box", "echo", "hello"), 0, "hello")
}

// Each SSH server accepts only its own key.
func TestTwoGatewaysWithTheSameNames(t *testing.T) {
	t.Parallel()
	servers := []*peers.SSH{peers.OpenSSH(t), peers.OpenSSH(t)}
	production := newSite(t, service("bastion", servers[0].Addr, "protocol: ssh"), "")
	staging := newSite(t, service("bastion", servers[1].Addr, "protocol: ssh"), "")
	l := newLaptop(t, production, nil)
	t.Cleanup(func() { l.run(l.curfew("down")) })
	first := l.addSSHConfig()
	l.login(staging)
	long := "bastion." + strings.ReplaceAll(staging.Gateway, ":", "-")
	if second := l.addSSHConfig(); first != "" || !strings.Contains(second, long) {
		t.Errorf("warnings: %q, then %q", first, second)
	}
	l.expect(l.ssh(servers[0], "bastion", "true"), 0, "")
	l.expect(l.ssh(servers[1], long, "true"), 0, "")

	port := func(site *harness.Agent) string {
		var up struct{ Services map[string]string }
		l.decode(&up, "up", "--agent", site.Gateway)
		return "ssh://" + up.Services["bastion"]
	}
	ports := []string{port(production), port(staging)}
	l.expect(l.ssh(servers[0], ports[0], "true"), 0, "")
	l.expect(l.curfew("down", "--agent", production.Gateway), 0, "closed")
	l.expect(l.ssh(servers[0], ports[0], "true"), 255, "refused")
	l.expect(l.ssh(servers[1], ports[1], "true"), 0, "")
	l.expect(l.curfew("up"), 0, "is already running")
	if again := port(production); again != ports[0] {
		t.Errorf("the port was %s, and is %s", ports[0], again)
	}
	l.expect(l.curfew("down"), 0, "closed")
	for i := range ports {
		l.expect(l.ssh(servers[i], ports[i], "true"), 255, "refused")
	}
}

// An earlier release has written the SSH settings for production. Staging is the default agent.
func TestSSHKeepsGatewaysApart(t *testing.T) {
	t.Parallel()
	server := peers.OpenSSH(t)
	box := service("box", server.Addr, "protocol: ssh")
	production, staging := newSite(t, box, ""), newSite(t, box, "")
	l := newLaptop(t, production, nil)
	earlier := "Host box\n    ProxyCommand curfew connect --agent " + production.Gateway + " --stdio box\n"
	kit.Check(t, errors.Join(os.Mkdir(l.Home+"/.ssh", 0o700), os.WriteFile(l.Home+"/.ssh/config", []byte(earlier), 0o600)))
	l.login(staging)
	l.expect(l.curfew("ssh-config"), 0, "box is taken by "+production.Gateway)
	l.expect(l.command("sh", "-c", "curfew ssh-config --agent "+production.Gateway+" > ~/config"), 0, "")

	production.MustCurfew(t, "kill", "--subject", "alice")
	l.expect(l.ssh(server, "-M", "-S", l.Home+"/s", "-oControlPersist=60", "box", "true"), 255, "login "+production.Gateway)
	l.expect(l.command("script", "-qec", l.ssh(server, "-n", "box", "echo", "hello").String(), "/dev/null"), 0, "hello")
	l.expect(l.curfew("status"), 0, " at "+staging.Gateway)
}
