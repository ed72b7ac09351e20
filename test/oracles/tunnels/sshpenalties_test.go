// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// startWithPenalties runs an sshd with its default penalties. It accepts the key "host", and no certificate.
func (s *accountServer) startWithPenalties(t *testing.T, sshd string) {
	kit.Check(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", s.dir+"/host").Run())
	config := fmt.Sprintf("PerSourcePenaltyExemptList 127.0.0.9\nListenAddress %s\nHostKey %[2]s/host\n"+
		"AuthorizedKeysFile %[2]s/host.pub\nStrictModes no\nPidFile none\nSetEnv HOME=%[2]s\n"+
		"Match User sync\nBanner none\n", s.addr, s.dir)
	kit.WriteFile(t, s.dir+"/config", config)

	const withEmptyDir = `mount -t tmpfs tmpfs /var && mkdir /var/empty && exec "$@"` // this build needs it
	cmd := exec.Command("sh", "-c", withEmptyDir, "sh", sshd, "-Def", s.dir+"/config")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
	s.Process = peers.Start(t, cmd)
	kit.Eventually(t, "sshd to listen", func() bool { return strings.Contains(s.Output(), "Server listening") })
}

func TestFailedSSHLoginsLockNobodyOut(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	kit.SkipIfShort(t, "needs root, for an agent")
	kit.Need(t, kit.Mounts, kit.Namespaces, kit.OtherUsers)
	sshd := peers.Find(t, "/opt/curfew-test-openssh/bin/sshd")
	server := newAccountServer(t, "prod")
	server.startWithPenalties(t, sshd)
	site := newSite(t, server.service()+service("box", server.addr, "protocol: ssh"), "")
	l := newLaptop(t, site, nil)
	l.addSSHConfig()

	ssh := func(target string) *exec.Cmd {
		return l.ssh(&peers.SSH{Key: server.dir + "/host"}, "-n", "-oBatchMode=yes", target, "echo", "hello")
	}
	mistype := func() { l.run(l.command("sh", "-c", "seq 8 | xargs -P8 -n1 "+ssh("rooot@box").String())) }
	doctorSays := func(patterns ...string) {
		t.Helper()
		said := site.Curfew(t, "doctor").Stdout
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(said) {
				t.Errorf("doctor does not say %q:\n%s", pattern, said)
			}
		}
	}

	doctorSays(`sshd penalties box +NO +one user's failed logins`, `prod/root +NO`, `prod/bin +unknown +not tried`)
	l.expect(ssh("box"), 0, "hello") // doctor's own failed logins are too few
	port := l.up()["box"]
	mistype()
	kit.Eventually(t, "sshd to block", func() bool { return strings.Contains(server.Output(), "activating") })
	l.expect(ssh("box"), 255, "because of someone's failed logins")
	l.expect(ssh("ssh://"+port), 255, "because of someone's failed logins")
	doctorSays(`sshd penalties box +NO +sshd is blocking`)

	var shown struct{ Parts []struct{ Content string } }
	r := site.MustCurfew(t, "authority", "show", "prod", "--config", site.ConfigPath(), "-o", "json")
	kit.Check(t, json.Unmarshal([]byte(r.Stdout), &shown))
	if len(shown.Parts) < 3 {
		t.Fatalf("the steps lack the exemption: %s", r.Stdout)
	}
	follow := func(sshd, file, want string) {
		t.Helper()
		test := sshd + " -T -f " + file
		step := strings.NewReplacer("sshd -T", test, "/etc/ssh/sshd_config", file).Replace(shown.Parts[2].Content)
		const ownDirs = "mount -t tmpfs tmpfs /var; mount -t tmpfs tmpfs /run; mkdir /var/empty /run/sshd\n"
		l.expect(l.command("unshare", "--mount", "sh", "-ec", ownDirs+step+step+test), 0, want)
	}
	kit.WriteFile(t, server.dir+"/older", "HostKey "+server.dir+"/host\n")
	follow(peers.Find(t, "/usr/sbin/sshd"), server.dir+"/older", "") // 9.2 on Debian 12
	follow(sshd, server.dir+"/config", "127.0.0.9")
	kit.Check(t, server.Process.Process.Signal(syscall.SIGHUP))
	kit.Eventually(t, "sshd to reload", func() bool { return strings.Count(server.Output(), "Server listening") == 2 })

	mistype()
	l.expect(ssh("box"), 0, "hello")
	doctorSays(`sshd penalties box +yes`, `sshd penalties prod +yes`)
}
