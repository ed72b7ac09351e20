// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// This file prepares the guest for logins, and logs in. The files ssh*_test.go test the setting "processes". Those of
// their tests whose names begin with TestProcesses are slow, and run only with vm.sh --all.

// account is the Unix user that all people share. It may use sudo.
const account = "deploy"

// sshService is a service of the agent in front of an sshd.
type sshService struct {
	name      string
	port      int // of the agent
	sshdPort  int
	processes string
}

var (
	systemSSH      = sshService{"ssh", 10022, 22, "end-on-kill"}
	withSessionSSH = sshService{"with-session", 11022, 22, "end-with-session"}
	untrackedSSH   = sshService{"ssh", 10022, 22, "never"}
	defaultSSH     = sshService{"ssh", 10022, 22, ""}
	byHandSSH      = sshService{"by-hand", 10023, 23, "end-on-kill"}
	activatedSSH   = sshService{"activated", 10024, 24, "end-on-kill"}
	bareSSH        = sshService{"bare", 10025, 25, "end-on-kill"}
)

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// yaml returns an item for the list of services.
func (s sshService) yaml() string {
	setting := ""
	if s.processes != "" {
		setting = ", processes: " + s.processes
	}
	return fmt.Sprintf("  - {name: %s, protocol: ssh, listen: ['%s'], upstream: '%s', allow: 'true'%s}\n",
		s.name, loopback(s.port), loopback(s.sshdPort), setting)
}

// host is the guest during one test.
type host struct {
	t    testing.TB
	key  ssh.Signer
	jobs map[string]int // the PIDs of the jobs that the test has seen, by name
}

// newHost prepares the account and the jobs. It leaves the agent as it is.
func newHost(t testing.TB) *host {
	t.Helper()
	if _, err := user.Lookup(account); err != nil {
		must(t, "useradd", "--create-home", "--shell=/bin/sh", "--password=*", account)
	}
	writeFile(t, "/etc/sudoers.d/"+account, account+" ALL=(ALL) NOPASSWD: ALL\n", 0o440)

	_, private, err := ed25519.GenerateKey(nil)
	kit.Check(t, err)
	key := kit.Must(ssh.NewSignerFromKey(private))(t)
	for _, home := range []string{"/root", "/home/" + account} { // vm.sh has its key in authorized_keys
		writeFile(t, home+"/.ssh/authorized_keys2", string(ssh.MarshalAuthorizedKey(key.PublicKey())), 0o644)
	}

	h := &host{t: t, key: key, jobs: map[string]int{}}
	h.prepareJobs()
	return h
}

// newHostWith also gives the agent these services, until the test ends.
func newHostWith(t testing.TB, services ...sshService) *host {
	t.Helper()
	t.Cleanup(func() { useServices(t) })
	useServices(t, services...)
	return newHost(t)
}

// useServices replaces the agent's SSH services.
func useServices(t testing.TB, services ...sshService) {
	t.Helper()
	var list strings.Builder
	for _, s := range services {
		list.WriteString(s.yaml())
	}

	configure(t, list.String())
	must(t, "curfew", "reload")
}

// useNewAgent is restartAfresh for one test. When that ends, the agent starts afresh with the usual configuration.
func useNewAgent(t testing.TB, more string) {
	t.Helper()
	t.Cleanup(func() { restartAfresh(t, "") })
	restartAfresh(t, more)
}

// restartAfresh gives the agent a new state, and a configuration with more at its end.
func restartAfresh(t testing.TB, more string) {
	t.Helper()
	must(t, "systemctl", "stop", "curfew")
	kit.Check(t, os.RemoveAll("/var/lib/curfew/state"))
	configure(t, more)

	must(t, "systemctl", "reset-failed") // systemd limits the starts in a row
	must(t, "systemctl", "start", "curfew")
}

// writeFile writes a file that lasts until the test ends.
func writeFile(t testing.TB, path, text string, mode os.FileMode) {
	t.Helper()
	kit.Check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	kit.Check(t, os.WriteFile(path, []byte(text), mode))
	t.Cleanup(func() { os.Remove(path) })
}

// startUnit runs a command as a unit of systemd until the test ends.
func startUnit(t testing.TB, name string, optionsAndCommand ...string) {
	t.Helper()
	t.Cleanup(func() { _, _ = run("systemctl", "stop", name) }) // the test may have stopped it
	must(t, "systemd-run", append([]string{"--collect", "--unit=" + name}, optionsAndCommand...)...)
}

// person is somebody with a session.
type person struct {
	harness.Credentials
	session api.SessionInfo
}

// newPerson is signIn for tests that need the session's ID or deadline. Flags are further flags of the command.
func newPerson(t testing.TB, subject string, ttl time.Duration, flags ...string) person {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "credentials")
	args := append([]string{"sessions", "create", "--subject", subject, "--ttl", ttl.String(), "--out", dir}, flags...)
	return person{Credentials: credentialsIn(dir), session: ask[api.SessionInfo](t, args...)}
}

// ask runs a command of curfew that must exit with 0, and decodes its JSON.
func ask[Answer any](t testing.TB, args ...string) Answer {
	t.Helper()
	answer, err := tryAsk[Answer](args...)
	if err != nil {
		t.Fatalf("%v\njournal:\n%s", err, journal())
	}
	return answer
}

func tryAsk[Answer any](args ...string) (answer Answer, err error) {
	out, err := run("curfew", append(args, "-o", "json")...)
	if err != nil {
		return answer, err
	}

	_, object, _ := strings.Cut(out, "{") // warnings can come before and after it
	if err := json.NewDecoder(strings.NewReader("{" + object)).Decode(&answer); err != nil {
		return answer, fmt.Errorf("curfew %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return answer, nil
}

// kill runs a kill that must exit with 0.
func kill(t testing.TB, flags ...string) api.KillResult {
	t.Helper()
	return ask[api.KillResult](t, append([]string{"kill"}, flags...)...)
}

// login is an SSH connection. Its commands share it, as with OpenSSH's ControlMaster.
type login struct {
	*ssh.Client
	t testing.TB
}

// login logs a person in to the shared account, through the agent.
func (h *host) login(p person, s sshService) login {
	h.t.Helper()
	return h.loginAs(account, p, s)
}

func (h *host) loginAs(unixUser string, p person, s sshService) login {
	h.t.Helper()
	var conn net.Conn
	eventually(h.t, "the service "+s.name, func() (err error) {
		conn, err = tls.Dial("tcp", loopback(s.port), p.TLS(h.t, s.name))
		return err
	})
	return h.loginOver(conn, unixUser)
}

// directLogin logs in to the shared account, past the agent.
func (h *host) directLogin(s sshService) login {
	h.t.Helper()
	return h.loginOver(dial(h.t, s.sshdPort), account)
}

// dial waits for a port of the guest. The connection lasts until the test ends.
func dial(t testing.TB, port int) *net.TCPConn {
	t.Helper()
	var conn net.Conn
	eventually(t, "a listener", func() (err error) {
		conn, err = net.Dial("tcp", loopback(port))
		return err
	})

	t.Cleanup(func() { conn.Close() })
	return conn.(*net.TCPConn)
}

func (h *host) loginOver(conn net.Conn, unixUser string) login {
	h.t.Helper()
	client, err := h.handshake(conn, unixUser)
	if err != nil {
		h.t.Fatalf("log in as %s: %v\n%s", unixUser, err, journal())
	}

	h.t.Cleanup(func() { client.Close() })
	return login{client, h.t}
}

// connectionLimit keeps a test from waiting for ever for an SSH command.
const connectionLimit = 10 * time.Minute

// handshake uses the algorithms that cost least in emulation. It closes conn if it fails.
func (h *host) handshake(conn net.Conn, unixUser string) (*ssh.Client, error) {
	config := &ssh.ClientConfig{
		KeyExchanges:      []string{ssh.KeyExchangeECDHP256},
		User:              unixUser,
		Auth:              []ssh.AuthMethod{ssh.PublicKeys(h.key)},
		HostKeyAlgorithms: []string{ssh.KeyAlgoECDSA256},
		HostKeyCallback:   ssh.InsecureIgnoreHostKey(), // the server is on this guest
	}

	_ = conn.SetDeadline(time.Now().Add(connectionLimit)) // fails on a closed connection only
	sshConn, channels, requests, err := ssh.NewClientConn(conn, "guest", config)
	if err != nil {
		return nil, err
	}
	return ssh.NewClient(sshConn, channels, requests), nil
}

// run runs a script that must succeed, and returns its output.
func (l login) run(script string) string {
	l.t.Helper()
	out, err := l.try(script)
	if err != nil {
		l.t.Fatalf("%s: %v\n%s\njournal:\n%s", script, err, out, journal())
	}
	return out
}

func (l login) try(script string) (string, error) {
	s, err := l.NewSession()
	if err != nil {
		return "", err
	}
	defer s.Close()

	out, err := s.CombinedOutput("set -e\n" + script)
	return strings.TrimSpace(string(out)), err
}

// start starts a script, and does not wait for it.
func (l login) start(script string) {
	l.t.Helper()
	s := kit.Must(l.NewSession())(l.t)
	kit.Check(l.t, s.Start(script))
}

// startAtTerminal is start with a pseudo-terminal.
func (l login) startAtTerminal(script string) {
	l.t.Helper()
	s := kit.Must(l.NewSession())(l.t)
	kit.Check(l.t, s.RequestPty("xterm", 24, 80, nil))
	kit.Check(l.t, s.Start(script))
}

// awaitEnd waits until the agent has ended the connection.
func (l login) awaitEnd() {
	l.t.Helper()
	eventually(l.t, "the end of an SSH connection", func() error {
		if _, _, err := l.SendRequest("keepalive@openssh.com", true, nil); err == nil {
			return fmt.Errorf("the connection from %s still works", l.LocalAddr())
		}
		return nil
	})

	// A request also fails after a timeout. Only Wait has the cause.
	if err := l.Wait(); os.IsTimeout(err) {
		l.t.Fatalf("the connection from %s hangs: %v", l.LocalAddr(), err)
	}
}
