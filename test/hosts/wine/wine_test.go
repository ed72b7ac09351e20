// SPDX-License-Identifier: Apache-2.0

//go:build wine

// Package wine runs the Windows program under Wine, against a real agent and OpenID provider. make wine runs it.
package wine

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	reason    = "laptop stolen"
	exitEnded = 4
	home      = `C:\users\` + account + `\AppData\Roaming\curfew\`
)

// user has a desktop, and uses the services of an agent.
type user struct {
	*desktop
	agent    *harness.Agent
	raw      *net.TCPListener // the upstream of the service raw
	echo, db string           // the local addresses, once curfew up runs
}

func TestWindowsClient(t *testing.T) {
	raw := kit.Must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	defer raw.Close()

	u := &user{desktop: newDesktop(t), agent: startAgent(t, raw.Addr()), raw: raw}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"before login", u.beforeLogin}, {"login", u.login}, {"connect", u.connect}, {"up", u.up}, {"status", u.status},
		{"owners", u.owners}, {"addresses", u.addresses}, {"ends", u.ends}, {"ssh-config", u.sshConfig},
		{"file in use", u.fileInUse}, {"extend", u.extend}, {"kill", u.kill}, {"login again", u.login},
		{"up after a crash", u.upAfterCrash}, {"logout", u.logout}, {"down", u.down},
	} {
		if !t.Run(step.name, step.run) {
			return // each step needs those before it
		}
	}
}

func startAgent(t *testing.T, raw net.Addr) *harness.Agent {
	t.Helper()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	client := peers.Account{User: "curfew", Password: "s3cret"}
	provider := oidc.Start(t, oidc.Options{Users: map[string]oidc.Claims{"alice": {}},
		Clients: []oidc.Client{oidc.WebClient(client.User, client.Password, "https://"+gateway+"/callback/corp")}})
	return harness.Start(t, harness.Config{Gateway: gateway,
		Extra: fmt.Sprintf("providers: [{name: corp, issuer: %q, client_id: curfew, client_secret_file: %q}]",
			provider.Issuer, client.PasswordFile(t)),
		Services: fmt.Sprintf(`  - {name: echo, upstream: %q, allow: 'true'}
  - {name: db, protocol: postgres, listen: ["127.0.0.1:%d"], upstream: %q, allow: 'true'}
  - {name: vault, protocol: redis, upstream: %[6]q, known_as: ["vault.internal:16379", "safe.internal:16379"],
     allow: 'true', accounts: [{name: default, allow: 'true', password_file: %[4]q}]}
  - {name: raw, upstream: "%[5]s", allow: 'true'}
  - {name: site, protocol: http, host: site.curfew.test, upstream: %[1]q, allow: 'true'}
  - {name: shell, protocol: ssh, upstream: %[1]q, allow: 'true'}
`, peers.StartEcho(t), peers.FreePort(t), peers.Postgres(t), peers.Alice.PasswordFile(t), raw,
			peers.SecureRedis(t).Addr)})
}

func (u *user) beforeLogin(t *testing.T) {
	u.expect(t, 0, "windows/", program, "version")
	u.expect(t, 1, "curfew login HOST", program, "status")
	u.expect(t, 0, "is not running", program, "down")
}

func (u *user) login(t *testing.T) { u.signIn(t, program, "login", "--accept-new", u.agent.Gateway) }

func (u *user) signIn(t *testing.T, args ...string) {
	t.Helper()
	p := u.start(t, args...)
	kit.Must(oidc.NewBrowser("alice", u.agent.Roots(t)).Walk(t.Context(), u.openedPage(t), nil))(t)
	p.expect(t, 0, "session")
}

func (u *user) connect(t *testing.T) {
	const data = "Windows must not change\n\r\n\x1a\x00\xff these bytes"
	cmd := u.command(t.Context(), "wine", program, "connect", "--stdio", "echo")
	cmd.Stdin = strings.NewReader(data)
	process{peers.Start(t, cmd)}.expect(t, 0, data)
	u.expect(t, 7, "at 127.0.0.1", program, "connect", "echo", "--", "cmd", "/c", "echo at {host}& exit 7")
	u.expect(t, 0, "windows/", program, "connect", "echo", "--", program, "version")
}

// upForAll opens the ports to this test's own connections, which come from outside Wine, as those of another user would.
func (u *user) upForAll(t *testing.T) string {
	t.Helper()
	return u.expect(t, 0, "all users", program, "up", "--allow-other-users")
}

func (u *user) up(t *testing.T) {
	ports := regexp.MustCompile(`db +(\S+)\necho +(\S+)`).FindStringSubmatch(u.upForAll(t))
	if ports == nil {
		t.Fatal("curfew up shows no ports")
	}
	u.db, u.echo = ports[1], ports[2]
	u.dialEcho(t)
	u.expect(t, 0, "is already running", program, "up")
	u.expect(t, 1, "is already running", program, "up", "--foreground")
	u.expect(t, 1, "shell:startup", program, "up", "--at-login")
}

func (u *user) status(t *testing.T) {
	u.expect(t, 0, u.echo, program, "status")
	u.expect(t, 0, "sslcert='C:/users/"+account, program, "status", "db")
	u.expect(t, 0, "PGPORT", program, "env", "db")
	u.expect(t, 0, `curl.exe "http://{host}:{port}/"`, program, "status", "site")
}

// Wine has no ssh, so cmd.exe runs the program as Match exec would.
func (u *user) sshConfig(t *testing.T) {
	u.expect(t, 0, "names for ssh: shell", program, "ssh-config", "--install")
	dir := `C:\users\` + account + `\.ssh\`
	settings, err := os.ReadFile(u.path(dir + `curfew\` + strings.Replace(u.agent.Gateway, ":", "_", 1) + ".conf"))
	command := regexp.MustCompile(`ProxyCommand (C:/\S+) connect`).FindSubmatch(settings)
	if command == nil {
		t.Fatalf("no full path without spaces: %v\n%s", err, settings)
	}
	u.expect(t, 0, "windows/", "cmd", "/c", string(command[1])+" version")

	u.expect(t, 0, "removed the Include", program, "ssh-config", "--remove")
	if left, _ := os.ReadDir(u.path(dir)); len(left) > 0 {
		t.Errorf("files are left: %v", left)
	}
}

// Windows cannot replace a file while it is open, for example in curfew up or a virus scanner.
func (u *user) fileInUse(t *testing.T) {
	store := u.path(home + strings.Replace(u.agent.Gateway, ":", "_", 1))
	cmd := u.command(t.Context(), "wine", "cmd", "/c", "cmd 2>>session.json")
	cmd.Dir = store
	holder, input := startWithInput(t, cmd)
	harness.WaitText(t, ">", holder.Output) // the prompt
	before := kit.Must(os.Stat(store))(t)
	status := u.start(t, program, "status")
	harness.Eventually(t, "an attempt to replace the file", func() error {
		if now, err := os.Stat(store); err != nil || !now.ModTime().Equal(before.ModTime()) {
			return err
		}
		return errors.New("the directory has not changed")
	})
	fmt.Fprint(input, "exit\r\n")
	input.Close()
	status.expect(t, 0, u.echo)
}

func (u *user) extend(t *testing.T) {
	conn := u.dialEcho(t)
	u.signIn(t, program, "extend")
	probe.MustWork(t, conn)
}

func (u *user) kill(t *testing.T) {
	conn := u.dialEcho(t)
	psql := process{peers.Start(t, exec.Command(peers.Find(t, "psql"), "-X", "postgres://postgres@"+u.db,
		"-c", `\warn ready`, "-c", "select pg_sleep(600)"))}
	stdio, input := startWithInput(t, u.command(t.Context(), "wine", program, "connect", "--stdio", "echo"))
	fmt.Fprintln(input, "ready")
	harness.WaitText(t, "ready", psql.Output)
	harness.WaitText(t, "ready", stdio.Output)

	u.agent.MustCurfew(t, "kill", "--subject", "alice", "--reason", reason)
	checkReset(t, conn)
	psql.expect(t, 2, reason)
	stdio.expect(t, exitEnded, reason)
	u.expect(t, exitEnded, reason, program, "status")
	harness.WaitText(t, reason, u.upLog)
	u.checkKeys(t, 0)
}

func (u *user) upLog() string {
	log, _ := os.ReadFile(u.path(home + "up.log")) // empty if it is missing
	return string(log)
}

func (u *user) upAfterCrash(t *testing.T) {
	u.dialEcho(t) // the port has outlived the first session
	u.down(t)
	p := u.start(t, program, "up", "--foreground")
	harness.WaitText(t, u.echo, p.Output)
	harness.Signal(t, p.Process.Process.Pid, syscall.SIGKILL)
	<-p.Exited()
	u.expect(t, 0, u.echo, program, "up", "--allow-other-users")
}

func (u *user) logout(t *testing.T) {
	conn := u.dialEcho(t)
	u.checkKeys(t, 1)
	u.expect(t, 0, "signed out", program, "logout")
	checkReset(t, conn)
	u.checkKeys(t, 0)
}

func (u *user) down(t *testing.T) {
	u.expect(t, 0, "the ports are closed", program, "down")
	if conn, err := net.Dial("tcp", u.echo); !probe.IsEnd(t, err) {
		conn.Close()
		t.Error("the port is still open")
	}
}

func (u *user) checkKeys(t *testing.T, want int) {
	t.Helper()
	if keys, _ := filepath.Glob(u.path(home + `*\key.pem`)); len(keys) != want {
		t.Errorf("keys on the disk: %q, want %d", keys, want)
	}
}

// dialEcho returns a connection through curfew up that has carried data.
func (u *user) dialEcho(t *testing.T) net.Conn {
	t.Helper()
	conn := kit.Must(net.Dial("tcp", u.echo))(t)
	t.Cleanup(func() { conn.Close() })

	probe.MustWork(t, conn)
	return conn
}

func checkReset(t *testing.T, conn net.Conn) {
	t.Helper()
	if err := probe.MustEnd(t, conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read after the end of the session: %v, want a reset", err)
	}
}
