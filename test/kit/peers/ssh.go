// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// SSH is an OpenSSH server.
type SSH struct {
	Addr string
	user string
	Key  string // the file of the client's private key
}

// OpenSSH starts an OpenSSH server that accepts the current user with a new key. The user has a new home
// directory there, so the shell reads no personal start-up files.
func OpenSSH(t testing.TB) *SSH {
	t.Helper()
	kit.Need(t, kit.Namespaces, kit.OtherUsers)
	dir := t.TempDir()
	keygen := Find(t, "ssh-keygen")
	for _, name := range []string{"host", "client"} {
		if out, err := exec.Command(keygen, "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(dir, name)).CombinedOutput(); err != nil {
			t.Fatalf("ssh-keygen: %v\n%s", err, out)
		}
	}
	// sshd needs its privilege separation directory. Packages create it only when the service starts.
	kit.Check(t, os.MkdirAll("/run/sshd", 0o755))
	port := FreePort(t)
	config := fmt.Sprintf(`
ListenAddress 127.0.0.1:%d
HostKey %s/host
AuthorizedKeysFile %s/client.pub
PasswordAuthentication no
PermitRootLogin prohibit-password
StrictModes no
UsePAM no
PidFile none
SetEnv HOME=%s
Subsystem sftp internal-sftp
`, port, dir, dir, dir)
	file := filepath.Join(dir, "sshd_config")
	kit.WriteFile(t, file, config)
	cmd := exec.Command(Find(t, "/usr/sbin/sshd"), "-D", "-e", "-f", file)
	// In a PID namespace of its own, all processes of its users end with the server.
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	p := Start(t, cmd)
	p.WaitDial(t, loopback(port))
	me := kit.Must(user.Current())(t)
	return &SSH{Addr: loopback(port), user: me.Username, Key: filepath.Join(dir, "client")}
}

// Command returns an ssh client that reaches the server through proxyCommand.
func (s *SSH) Command(t testing.TB, proxyCommand []string, remote ...string) *exec.Cmd {
	t.Helper()
	return exec.Command(Find(t, "ssh"), append(append(s.Options(proxyCommand), s.Host()), remote...)...)
}

// Host returns the user and the host for ssh and scp.
func (s *SSH) Host() string { return s.user + "@behind-curfew" }

// Options returns the options for ssh and scp.
func (s *SSH) Options(proxyCommand []string) []string {
	return []string{"-F", "none", "-i", s.Key, "-o", "ProxyCommand=" + strings.Join(proxyCommand, " "),
		"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "-o", "IdentitiesOnly=yes", "-o", "BatchMode=yes",
		"-o", "LogLevel=ERROR"}
}
