// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// accountServer is an sshd that knows the accounts root and daemon.
type accountServer struct {
	*peers.Process
	name, addr, dir string
}

func newAccountServer(t *testing.T, name string) *accountServer {
	s := &accountServer{name: name, addr: fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t)), dir: t.TempDir()}
	kit.Check(t, exec.Command(harness.Binary(t), "authority", "create", s.dir+"/authority").Run())
	return s
}

// service returns the line for the agent's configuration.
func (s *accountServer) service() string {
	return service(s.name, s.addr, "protocol: ssh", "authority_file: "+s.dir+"/authority", "gateway_addresses: [127.0.0.1/32]",
		"accounts: [{name: root, allow: 'true'}, {name: daemon, allow: 'true'}, {name: bin, allow: 'false'}]")
}

// start runs sshd, and then gives it the settings from curfew authority show. Before those, it accepted the key of
// authorizedKeys, from the file and from a command, and that key's certificates. It offered GSSAPI and host-based logins.
// An application that logs in as the user sync must not notice the change.
func (s *accountServer) start(t *testing.T, site *harness.Agent, authorizedKeys string) {
	var shown struct {
		Parts []struct{ Name, Content string }
	}
	r := site.MustCurfew(t, "authority", "show", s.name, "--config", site.ConfigPath(), "--path", s.dir+"/ca.pub", "-o", "json")
	kit.Check(t, json.Unmarshal([]byte(r.Stdout), &shown))
	parts := map[string]string{}
	for _, p := range shown.Parts {
		parts[p.Name] = p.Content
	}
	// Debian's sshd_config includes further settings at its top, as here.
	config := fmt.Sprintf("Include %[1]s/curfew.conf\nListenAddress %[2]s\nHostKey %[1]s/host\nAuthorizedKeysFile %[3]s\n"+
		"StrictModes no\nUsePAM no\nPidFile none\nSetEnv HOME=%[1]s\nSubsystem sftp internal-sftp\n", s.dir, s.addr, authorizedKeys)
	config += "AuthorizedPrincipalsCommand /bin/echo staff\nAuthorizedPrincipalsCommandUser root\n"
	config += "AuthorizedKeysCommand /bin/cat " + authorizedKeys + "\nAuthorizedKeysCommandUser root\n" +
		"GSSAPIAuthentication yes\nHostbasedAuthentication yes\n"
	config += fmt.Sprintf("TrustedUserCAKeys %s\nAuthorizedPrincipalsFile %s/principals\n", authorizedKeys, s.dir) +
		"AuthenticationMethods publickey,password\nMatch User sync\nAuthenticationMethods publickey\n"
	write := func(file, content string) {
		kit.Check(t, os.WriteFile(filepath.Join(s.dir, file), []byte(content), 0o644))
	}
	write("config", config)
	write("principals", "staff\ndaemon\n")
	write("curfew.conf", "")
	kit.Check(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", s.dir+"/host").Run())
	cmd := exec.Command(peers.Find(t, "/usr/sbin/sshd"), "-D", "-e", "-f", s.dir+"/config")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID} // its users' processes end with it
	s.Process = peers.Start(t, cmd)
	s.WaitDial(t, s.addr)

	// Only the other authority knows the application's key.
	kit.Check(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", s.dir+"/app").Run())
	kit.Check(t, exec.Command("ssh-keygen", "-qs", strings.TrimSuffix(authorizedKeys, ".pub"), "-I", "app", "-n", "staff,root",
		s.dir+"/app.pub").Run())
	elsewhere := harness.NewLaptop(t)
	application := func(args ...string) *exec.Cmd {
		return elsewhere.Exec(t, "ssh", append(args, "-Fnone", "-oBatchMode=yes", "-oStrictHostKeyChecking=no",
			"-oUserKnownHostsFile=/dev/null", "-i", s.dir+"/app", "ssh://sync@"+s.addr)...)
	}
	connected := peers.Start(t, application("-NMS", s.dir+"/socket"))
	kit.Eventually(t, "the application to log in", func() bool {
		_, err := os.Stat(s.dir + "/socket")
		return err == nil
	})

	write("ca.pub", parts["authority"])
	write("curfew.conf", parts["sshd_config"])
	kit.Check(t, s.Process.Process.Signal(syscall.SIGHUP))
	kit.Eventually(t, "sshd to reload", func() bool { return strings.Count(s.Output(), "Server listening") == 2 })

	// The user has no shell, so the old connection and a new one each open a tunnel to sshd itself.
	for _, way := range [][]string{{"-S", s.dir + "/socket", "-oProxyCommand=false"}, {"-Snone"}} {
		cmd := application(append(way, "-W", s.addr)...)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "SSH-2.0") {
			t.Fatalf("the application is locked out: %q: %v: %s%s", way, err, out, connected.Output())
		}
	}
}

// at returns the arguments with which ssh goes to the server's own port.
func (s *accountServer) at() string {
	host, port, _ := net.SplitHostPort(s.addr)
	return "-p " + port + " root@" + host
}

// accountSite has two services with accounts, and box, which has none.
type accountSite struct {
	*laptop
	prod, staging *accountServer
	box           *peers.SSH
}

func newAccountSite(t *testing.T) *accountSite {
	kit.SkipIfShort(t, "needs root, for an agent")
	s := &accountSite{prod: newAccountServer(t, "prod"), staging: newAccountServer(t, "staging"), box: peers.OpenSSH(t)}
	site := newSite(t, s.prod.service()+s.staging.service()+service("box", s.box.Addr, "protocol: ssh"), "")
	s.prod.start(t, site, s.box.Key+".pub")
	s.staging.start(t, site, s.box.Key+".pub")
	s.laptop = newSignedOutLaptop(t, site)
	s.Home = filepath.Join(s.Home, "My Files")
	kit.Check(t, os.Mkdir(s.Home, 0o700))
	s.login(site)
	settings := "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nBatchMode yes\n"
	kit.WriteFile(t, s.Home+"/plain", settings)
	kit.WriteFile(t, s.Home+"/config", settings)
	s.addSSHConfig()
	return s
}

// sh returns a command line for a shell in the laptop's home directory.
func (s *accountSite) sh(line string) *exec.Cmd {
	cmd := s.command("sh", "-c", line)
	cmd.Dir = s.Home
	return cmd
}

// steal copies the key and a new certificate for prod. It returns an ssh command that uses only the copy.
func (s *accountSite) steal() string {
	const copyAll = "rsync -r --exclude '.new-*' curfew/ copy" // a tunnel renames such files at any time
	s.expect(s.sh("curfew ssh-certificate prod && "+copyAll+" && cp copy/*/key.pem* copy/*/ssh/prod-cert.pub ."), 0, "root")
	return "ssh -F plain -oIdentitiesOnly=yes -i key.pem -oCertificateFile=prod-cert.pub "
}

var outlive = flag.Bool("outlive", false, "also wait two minutes, until a stolen certificate for SSH has expired")

const denied = "Permission denied (publickey)"

// withParamiko reads the settings without naming a user, and then logs in as root. Fabric does the same.
const withParamiko = `import paramiko
host = paramiko.SSHConfig.from_path("config").lookup("prod")
c = paramiko.SSHClient()
c.set_missing_host_key_policy(paramiko.AutoAddPolicy())
c.connect("prod", username="root", sock=paramiko.ProxyCommand(host["proxycommand"]), key_filename=host["identityfile"])
print(c.exec_command("id -un")[1].read().decode())
c.close()`

func TestSSHLogsInWithTheSessionAlone(t *testing.T) {
	t.Parallel()
	peers.Need(t, "/usr/lib/python3/dist-packages/paramiko/__init__.py", "/usr/lib/python3/dist-packages/invoke/__init__.py")
	s := newAccountSite(t)
	s.expect(s.curfew("status"), 0, "ssh root@prod")
	for _, line := range []string{
		"ssh -F config root@prod true",
		"scp -F config root@prod:/etc/passwd a",
		"echo pwd | sftp -F config -b - root@prod",
		"rsync -e 'ssh -F config' root@prod:/etc/passwd b",
		`git init -q r && git -c core.sshCommand='ssh -F config' ls-remote "root@prod:$PWD/r"`,
		"seq 4 | xargs -P4 -n1 ssh -nF config root@prod echo",
		"ssh -F config -i " + s.box.Key + " box true",
		`ssh -GF config rescue@prod >out && grep -qx 'identityfile ~/.ssh/id_ed25519' out && grep -qx 'identitiesonly no' out`,
		`ssh -GF config "x';touch hacked;'@prod" >out 2>&1; ! test -e hacked`,
		"LOGNAME=alice /usr/bin/python3 -c '" + withParamiko + "' | grep -x root",
		// The settings of earlier releases name these files.
		"ssh -F plain -oIdentitiesOnly=yes -i curfew/*/key.pem -oCertificateFile=$(echo curfew/*/ssh/prod-cert.pub) " +
			s.prod.at() + " true",
		"rm -r curfew/*/ssh && curfew ssh-certificate --login --match prod && " +
			"curfew ssh-certificate --stored-for 0:daemon prod && " +
			"ssh -F plain -i curfew/*/ssh/prod " + s.prod.at() + " true",
		// The local user's name is an account, too, and ssh reads the User only after Curfew's commands.
		"mkdir -p .ssh && printf 'Host prod\\nUser daemon\\n' >.ssh/config && cat config .ssh/config >both && " +
			"ssh -F both -W " + s.prod.addr + " prod | grep SSH-2.0",
		"! curfew ssh-certificate --match box >out 2>&1 && ! test -s out",
		`ssh-agent sh -ec 'for k in $(seq 7); do ssh-keygen -qN "" -t ed25519 -f k$k; ssh-add -q k$k; done
			ssh -F config root@prod true'`,
	} {
		s.expect(s.sh(line), 0, "")
	}
	if log := s.prod.Output(); !strings.Contains(log, "alice") || !strings.Contains(log, s.session.ID.Short()) {
		t.Errorf("the server's log lacks the person or the session:\n%s", log)
	}
	stolen := s.steal()
	s.expect(s.sh(stolen+s.prod.at()+" true"), 0, "") // on the gateway's host, until it expires
	for _, line := range []string{
		"ssh -F config bin@prod true",
		"ssh -F plain -i " + s.box.Key + " " + s.prod.at() + " true",
		"ssh -F plain -i " + s.prod.dir + "/app " + s.prod.at() + " true",
		stolen + "-oProxyCommand='curfew connect --stdio staging' root@staging true",
		stolen + "-b 127.0.0.2 " + s.prod.at() + " true",
	} {
		s.expect(s.sh(line), 255, denied)
	}
	if *outlive {
		time.Sleep(2 * time.Minute)
		s.expect(s.sh(stolen+s.prod.at()+" true"), 255, denied)
		s.expect(s.sh("ssh -F config root@prod true"), 0, "")
	}
}

// master starts a ControlMaster, and returns a function that waits for its end.
func (s *accountSite) master() (awaitEnd func()) {
	p := s.start(s.sh("exec ssh -F config -MNS socket root@prod"))
	kit.Eventually(s.t, "the master listens", func() bool { return s.run(s.sh("ssh -F plain -S socket -O check x")).Code == 0 })
	s.expect(s.sh("ssh -F config -S socket -oProxyCommand=false root@prod echo shared"), 0, "shared")
	return func() {
		kit.Eventually(s.t, "the master ends", func() bool {
			select {
			case <-p.Exited():
				return true
			default:
				return false
			}
		})
	}
}

func TestSSHLosesAnAccount(t *testing.T) {
	t.Parallel()
	s := newAccountSite(t)
	config := kit.Must(os.ReadFile(s.site.ConfigPath()))(t)
	takeAway := func(account string) {
		without := strings.Replace(string(config), account+", allow: 'true'", account+", allow: 'false'", 1)
		kit.WriteFile(t, s.site.ConfigPath(), without)
		s.site.MustCurfew(t, "reload")
	}

	awaitEnd := s.master()
	takeAway("daemon") // she has never used it
	s.expect(s.sh("ssh -F config -S socket -oProxyCommand=false root@prod echo still"), 0, "still")
	s.expect(s.sh("ssh -F config root@prod echo again"), 0, "again")
	s.expect(s.curfew("ssh-certificate", "prod", "--account", "daemon"), 1, `aren't allowed to use prod as "daemon"`)
	s.expect(s.curfew("ssh-certificate", "prod", "--account", "../x"), 1, "not a valid account name")

	stolen := s.steal()
	s.site.MustCurfew(t, "upgrade") // the next process must refuse that certificate, too
	takeAway("root")
	awaitEnd()
	withOld := stolen + "-oProxyCommand='curfew connect --stdio prod' root@prod true"
	s.expect(s.sh(withOld), 255, "you just lost access to an account")
	s.expect(s.sh("ssh -F config root@staging true"), 0, "")
	s.login(s.site) // the old certificate would also work through the tunnel of a new session
	s.expect(s.sh(withOld), 255, "you just lost access to an account")
	s.expect(s.sh("curfew ssh-config | cat plain - >config; ssh -GF config prod | grep -x 'user daemon'"), 0, "")
}

func TestSSHAccountsEndWithTheSession(t *testing.T) {
	t.Parallel()
	s := newAccountSite(t)
	awaitEnd, stolen := s.master(), s.steal()
	s.site.MustCurfew(t, "kill", "--subject", "alice", "--reason", "laptop stolen")
	awaitEnd()
	// The client wipes the key when it learns of the end, so the thief restores it each time.
	const restore = "rm -r curfew; cp -r copy curfew; "
	s.expect(s.sh(restore+stolen+"-oProxyCommand='curfew connect --stdio prod' root@prod true"), 255, "laptop stolen")
	s.expect(s.sh(restore+"curfew ssh-certificate prod"), 4, "laptop stolen")
	s.expect(s.sh(restore+"ssh -F config -MS socket -oControlPersist=60 root@prod true"), 255, "laptop stolen")
	s.expect(s.sh("find curfew -name '*.pub' -o -name key.pem -o -name prod | wc -l | grep -x 0"), 0, "")

	const ssh = "ssh -nF config root@prod echo hello"
	r := s.run(s.sh("script -qec '" + ssh + " & " + ssh + " & " + ssh + "; wait' /dev/null"))
	if strings.Count(r.Stdout, "hello") != 3 || strings.Count(r.Stdout, "Opening your browser") != 1 {
		t.Errorf("want three commands and one sign-in: %+v", r)
	}

	s.site.MustCurfew(t, "kill", "--subject", "alice")
	s.site.MustCurfew(t, "lock", "--subject", "alice", "--reason", "on leave")
	r = s.run(s.sh("script -qec '" + ssh + "' /dev/null"))
	if r.Code != 255 || !strings.Contains(r.Stdout, "locked") || strings.Count(r.Stdout, "Opening your browser") != 1 {
		t.Errorf("want one sign-in, and why it has failed: %+v", r)
	}
}
