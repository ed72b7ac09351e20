// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// workstation is a computer with its own network, /etc and /run. Its users can use sudo.
type workstation struct {
	line  *netfault.Line
	pid   int    // of a process in its namespaces
	agent string // the host:port at which its users sign in
}

// The users of a workstation.
const (
	rootID  = 0
	aliceID = 5001
	bobID   = 5002
)

// agentName is the only name that the DNS server of a workstation knows.
const agentName = "gateway.internal"

// usualHosts has what an installer could damage: CRLF, a comment, and no last newline.
const usualHosts = "127.0.0.1\tlocalhost\r\n# my printer\n192.168.7.7  printer"

const workstationSetup = `set -e
mount -t tmpfs -o mode=755 none /run
mkdir -p /run/upper /run/work /run/bin /run/0 /run/5001 /run/5002
mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work none /etc
touch /run/bin/curfew /run/bin/curfew-demo
mount --bind "$1" /run/bin/curfew
mount --bind "$2" /run/bin/curfew-demo
rm -rf /etc/hosts /etc/resolv.conf /etc/curfew-addresses /etc/systemd/system/curfew-addresses.service
printf %s "$3" >/etc/hosts
echo "nameserver $4" >/etc/resolv.conf
printf 'passwd: files\ngroup: files\nshadow: files\nhosts: files dns\n' >/etc/nsswitch.conf
printf 'Defaults !fqdn, !syslog, secure_path=/run/bin:/usr/sbin:/usr/bin\nALL ALL=(ALL) NOPASSWD: ALL\n' >/etc/sudoers
for id in 5001 5002; do
	echo "user$id:*:$id:$id::/run/$id:/bin/sh" >>/etc/passwd
	chown $id:$id /run/$id
done
echo ready
exec sleep infinity`

func newWorkstation(t *testing.T, site *harness.Agent) *workstation {
	peers.Need(t, "sudo", "/usr/sbin/nft", "unshare", "nsenter", "setpriv")
	serveAgentName(t)

	_, port, _ := net.SplitHostPort(site.Gateway)
	w := &workstation{line: netfault.NewLine(t, 0), agent: agentName + ":" + port}
	var holder *peers.Process
	kit.Check(t, w.line.Far.Do(func() error {
		holder = peers.Start(t, exec.Command("unshare", "--mount", "--propagation", "private", "sh", "-c", workstationSetup,
			"sh", site.Program, harness.Demo(t), usualHosts, harness.SiteIP(t)))
		return nil
	}))

	kit.Eventually(t, "the workstation has booted", func() bool { return holder.Output() != "" })
	if holder.Output() != "ready\n" {
		t.Fatal(holder.Output())
	}
	w.pid = holder.Process.Pid
	return w
}

// serveAgentName runs a DNS server at the site.
func serveAgentName(t *testing.T) {
	conn := kit.Must(net.ListenPacket("udp", harness.SiteIP(t)+":53"))(t)
	site := &dnsmessage.AResource{A: [4]byte(net.ParseIP(harness.SiteIP(t)).To4())}

	go func() {
		for packet := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(packet)
			var m dnsmessage.Message
			if err != nil || m.Unpack(packet[:n]) != nil {
				return
			}

			m.Response = true
			m.RecursionAvailable = true
			if q := m.Questions[0]; q.Name.String() != agentName+"." {
				m.RCode = dnsmessage.RCodeNameError
			} else if q.Type == dnsmessage.TypeA {
				header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}
				m.Answers = []dnsmessage.Resource{{Header: header, Body: site}}
			}
			answer, _ := m.Pack()
			_, _ = conn.WriteTo(answer, from)
		}
	}()
	t.Cleanup(func() { conn.Close() })
}

// command returns a shell script of a user. Namespaces are flags of nsenter.
func (w *workstation) command(t testing.TB, uid int, namespaces, script string) *exec.Cmd {
	id := fmt.Sprint(uid)
	user := harness.Laptop{Program: "/run/bin/curfew", Home: "/run/" + id,
		Env: []string{"PATH=/run/bin:/usr/sbin:/usr/bin:/sbin:/bin", "BROWSER=curfew-demo browser"}}

	// Under sudo, curfew looks for the user's files at their default place.
	return user.Exec(t, "nsenter", append(strings.Fields(namespaces), "--target", fmt.Sprint(w.pid),
		"setpriv", "--reuid", id, "--regid", id, "--clear-groups", "env", "-u", "XDG_CONFIG_HOME", "sh", "-c", script)...)
}

// runToEnd returns all output of a command.
func runToEnd(t testing.TB, cmd *exec.Cmd) (output string, code int) {
	t.Helper()
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.WaitDelay = time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	kit.Check(t, cmd.Start())

	code = exitCode(cmd)
	if code < 0 {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // what a script that hangs has started
	}
	return out.String(), code
}

// expect runs a script that must have an exit code, and print some texts.
func (w *workstation) expect(t testing.TB, uid int, script string, code int, texts ...string) string {
	t.Helper()
	output, got := runToEnd(t, w.command(t, uid, "--mount --net", script))
	for _, text := range append(texts, "") {
		if got != code || !strings.Contains(output, text) {
			t.Fatalf("%s\nwant exit code %d and %q; got %d:\n%s", script, code, text, got, output)
		}
	}
	return output
}

// signIn uses the network of the site, because the provider is on its loopback.
func (w *workstation) signIn(t testing.TB, uid int) {
	t.Helper()
	if out, code := runToEnd(t, w.command(t, uid, "--mount", "curfew login --accept-new "+w.agent)); code != 0 {
		t.Fatal(out)
	}
}

// up starts curfew up.
func (w *workstation) up(t testing.TB, uid int) *peers.Process {
	p := peers.Start(t, w.command(t, uid, "--mount --net", "exec curfew up --foreground"))
	kit.Eventually(t, "curfew up runs", func() bool { return strings.Contains(p.Output(), "ADDRESS") })
	return p
}

func (w *workstation) path(name string) string { return fmt.Sprintf("/proc/%d/root%s", w.pid, name) }

func (w *workstation) hosts(t testing.TB) string {
	return kit.ReadFile(t, w.path("/etc/hosts"))
}

// resolve replaces the name in host:port as the hosts file says.
func (w *workstation) resolve(t testing.TB, address string) string {
	host, port, _ := net.SplitHostPort(address)
	for line := range strings.Lines(w.hosts(t)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[1] == host {
			return fields[0] + ":" + port
		}
	}
	return address
}

// dial connects as a user, to an IP address and a port.
func (w *workstation) dial(uid int, dialer net.Dialer, address string) (conn *net.TCPConn, err error) {
	dialer.Timeout = kit.Patience
	err = w.line.Far.Do(func() error {
		if err := unix.Setfsuid(uid); err != nil { // of this thread, which ends
			return err
		}
		c, err := dialer.Dial("tcp", address)
		conn, _ = c.(*net.TCPConn)
		return err
	})
	return conn, err
}

// open returns a connection of a user that lasts until the end of the test.
func (w *workstation) open(t testing.TB, uid int, address string) *net.TCPConn {
	t.Helper()
	conn := kit.Must(w.dial(uid, net.Dialer{}, w.resolve(t, address)))(t)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// echo returns nil if a byte comes back on a new connection of a user.
func (w *workstation) echo(t testing.TB, uid int, address string) error {
	conn, err := w.dial(uid, net.Dialer{}, w.resolve(t, address))
	if err != nil {
		return err
	}
	defer conn.Close()
	return probe.Echo(conn)
}

// isRefused reports whether a new connection of a user ends without an echo. A hang fails the test.
func (w *workstation) isRefused(t testing.TB, uid int, address string) bool {
	t.Helper()
	return probe.IsEnd(t, w.echo(t, uid, address))
}
