// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// connector is a host that dials out. Unlike harness.Connector, it can run the program of a release.
type connector struct {
	name, dir, allow string
	*peers.Process
}

func (c *connector) start(t *testing.T, program string, args ...string) {
	args = append([]string{"connector", "--name", c.name, "--state", c.dir, "--allow", c.allow}, args...)
	cmd := exec.Command(program, args...)
	cmd.Env = []string{}
	c.Process = peers.Start(t, cmd)
}

func (c *connector) kill(t *testing.T) {
	kit.Check(t, c.Cmd.Process.Kill())
	<-c.Exited()
}

// estate is a gateway with accounts and a connector.
type estate struct {
	*site
	web1      *connector
	token     string // for more connectors
	authority string // the file of the service "shell"
}

// shellYAML returns a service that nobody connects to. Its server is on another host, so no release tracks its processes.
func shellYAML(authority string) string {
	return fmt.Sprintf("  - {name: shell, protocol: ssh, upstream: 'sshd.invalid:22', allow: 'true', authority_file: %q, "+
		"gateway_addresses: [127.0.0.1/32], accounts: [{name: deploy, allow: 'true'}]}\n", authority)
}

// startEstate takes the programs of the agent and of the connector. The connector leads to a Redis with an account.
func startEstate(t *testing.T, agent, dialing string) *estate {
	redis := peers.SecureRedis(t).Addr
	password := kit.TempFile(t, "password", peers.Alice.Password)
	cache := fmt.Sprintf("  - {name: cache, protocol: redis, upstream: %q, connectors: {env: prod}, allow: 'true', "+
		"accounts: [{name: default, allow: 'true', password_file: %q}]}\n", redis, password)

	e := &estate{authority: filepath.Join(t.TempDir(), "shell.authority")}
	kit.Check(t, exec.Command(agent, "authority", "create", e.authority).Run())
	e.site = startSite(t, harness.Config{Program: agent, Extra: harness.OwnCluster(t),
		Services: cache + shellYAML(e.authority)})

	e.token = e.ConnectorToken(t, "web*", "--label", "env=prod", "--uses", "5")
	e.web1 = &connector{name: "web1", dir: t.TempDir(), allow: redis}
	e.web1.start(t, dialing, "--join", e.token)
	e.WaitConnector(t, "web1")
	return e
}

// addMember starts another member, and waits until it serves in the site's cluster.
func (s *site) addMember(t *testing.T, program, services string) *harness.Agent {
	token := strings.TrimSpace(s.MustCurfew(t, "cluster", "token").Stdout)
	return harness.Start(t, harness.Config{Program: program, Extra: harness.OwnCluster(t), Services: services,
		Args: []string{"--join", token}})
}

// addHost starts a member with a local echo service, and waits for its record.
func (e *estate) addHost(t *testing.T, program string) *harness.Agent {
	services := fmt.Sprintf("  - {name: own, upstream: %q, local: true, allow: 'true'}\n", peers.StartEcho(t))
	host := e.addMember(t, program, services)
	awaitRecord(t, e.Agent, host)
	return host
}

func awaitRecord(t *testing.T, at, of *harness.Agent) {
	t.Helper()
	harness.Eventually(t, "the record of a member", func() error {
		return contains(fmt.Sprint(kit.Must(at.Control.Services(t.Context()))(t)), of.Name)
	})
}

// listen runs `curfew connect`, and returns a function that connects to its port.
func (d *desk) listen(t *testing.T, args ...string) (dial func() net.Conn) {
	t.Helper()
	address := fmt.Sprint("127.0.0.1:", peers.FreePort(t))
	d.start(t, "("+address+")", append([]string{"connect", "--listen", address}, args...)...)
	return func() net.Conn {
		conn, err := net.Dial("tcp", address)
		if errors.Is(err, syscall.ECONNRESET) { // the tunnel has refused it before Dial returned
			conn, _ = net.Pipe()
			conn.Close()
			return conn
		}

		kit.Check(t, err)
		t.Cleanup(func() { conn.Close() })
		kit.Check(t, conn.SetDeadline(time.Now().Add(harness.Timeout)))
		return conn
	}
}

// loggedIn sends Redis a command that needs a login.
func loggedIn(conn net.Conn) error {
	_ = conn.SetDeadline(time.Now().Add(harness.Timeout))
	fmt.Fprint(conn, "*1\r\n$6\r\nDBSIZE\r\n")
	answer, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return err
	}
	return contains(answer, ":0")
}

// mustBeLoggedOut fails the test unless a connection to Redis ends without an answer of the server.
func mustBeLoggedOut(t *testing.T, conn net.Conn) {
	t.Helper()

	if !probe.IsEnd(t, loggedIn(conn)) {
		t.Fatal("Redis still answers")
	}
	_, _ = probe.ReadToEnd(t, conn) // a close or a reset
}

// signer fetches a certificate for the service "shell", and returns the key that has signed it.
func (d *desk) signer(t *testing.T) string {
	t.Helper()
	d.run(t, 0, "ssh-certificate", "shell")
	files := kit.Must(filepath.Glob(filepath.Join(d.home(), "*", "*", "shell*-cert.pub")))(t)
	if len(files) != 1 {
		t.Fatalf("certificates: %v", files)
	}

	key, _, _, _, err := ssh.ParseAuthorizedKey(kit.Must(os.ReadFile(files[0]))(t))
	kit.Check(t, err)
	kit.Check(t, os.Remove(files[0]))
	return string(ssh.MarshalAuthorizedKey(key.(*ssh.Certificate).SignatureKey))
}

func TestUpgradeInPlaceWithAccountsConnectorsAndRecords(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		old := r.program(t)
		program, replace := installed(t, old)
		e := startEstate(t, program, old)
		host := e.addHost(t, old)
		d := newDesk(t, old, e.site)
		d.login(t)
		dialCache := d.listen(t, "cache.web1")
		cache := dialCache()
		kit.Check(t, loggedIn(cache))
		own := d.listen(t, "own."+host.Name)()
		probe.MustWork(t, own)
		signer := d.signer(t)

		replace(harness.Binary(t))
		e.MustCurfew(t, "upgrade")

		kit.Check(t, loggedIn(cache))
		probe.MustWork(t, own)
		probe.MustWork(t, d.listen(t, "own."+host.Name)())
		later := dialCache()
		kit.Check(t, loggedIn(later))
		if now := d.signer(t); now != signer {
			t.Errorf("the authority is %s, and was %s", now, signer)
		}

		// The release's token lets the release's connector join the new agent.
		web2 := &connector{name: "web2", dir: t.TempDir(), allow: e.web1.allow}
		web2.start(t, old, "--join", e.token)
		e.WaitConnector(t, "web2")

		// The new connector needs no token in the release's directory.
		web2.kill(t)
		web2.start(t, harness.Binary(t))
		dialWeb2 := d.listen(t, "cache.web2")
		harness.Eventually(t, "the upgraded connector", func() error { return loggedIn(dialWeb2()) })

		e.MustCurfew(t, "kill", "--subject", subject, "--wait", harness.Timeout.String())
		mustBeLoggedOut(t, cache)
		mustBeLoggedOut(t, later)
		probe.MustBeCut(t, own)
	})
}

func TestNewConnectorAndClientAtAnOldAgent(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		e := startEstate(t, r.program(t), harness.Binary(t))
		d := newDesk(t, harness.Binary(t), e.site)
		d.login(t)
		cache := d.listen(t, "cache.web1")()
		kit.Check(t, loggedIn(cache))
		d.signer(t)

		e.MustCurfew(t, "kill", "--subject", subject)
		mustBeLoggedOut(t, cache)
	})
}

// The release's connector doesn't track processes here. It must keep serving, and a kill must say what it leaves running.
func TestKillNamesSSHBehindAnOldConnector(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		sshd := peers.StartEcho(t)
		a := startSite(t, harness.Config{Extra: harness.OwnCluster(t),
			Services: fmt.Sprintf("  - {name: ssh, protocol: ssh, upstream: %q, connectors: {}, allow: 'true'}\n", sshd)})
		old := &connector{name: "web1", dir: t.TempDir(), allow: sshd}
		old.start(t, r.program(t), "--join", a.ConnectorToken(t, "web1"))
		a.WaitConnector(t, "web1")

		_, alice := a.CreateSession(t, "alice", time.Hour)
		_, bob := a.CreateSession(t, "bob", time.Hour)
		killed := a.Dial(t, alice, "ssh.web1", "curfew")
		probe.MustWork(t, killed)

		res, out := a.KillJSON(t, "--subject", "alice")
		if out.Code != 0 || !slices.Equal(res.Untracked, []string{"ssh"}) {
			t.Errorf("%+v", out)
		}
		probe.MustBeCut(t, killed)
		probe.MustWork(t, a.Dial(t, bob, "ssh.web1", "curfew"))
	})
}
