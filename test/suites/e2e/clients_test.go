// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// user is an sso.User with a thief, who copies the files of each login.
type user struct {
	*sso.User
	roots string // file of more authorities that the browser trusts, or empty
}

func newUser(t *testing.T, agent *harness.Agent, name string) *user {
	u := &user{User: sso.NewUser(t, agent, name)}
	u.Env = []string{"CURFEW_AGENT=" + agent.Gateway}
	u.Visit = u.browse
	return u
}

func (u *user) browse(t testing.TB, page string) {
	t.Helper()
	roots := u.Agent.Roots(t)
	if u.roots != "" {
		ca, err := os.ReadFile(u.roots)
		if err != nil || !roots.AppendCertsFromPEM(ca) {
			t.Fatalf("the agent's certificate: %v", err)
		}
	}
	last, err := oidc.NewBrowser(u.Name, roots).Walk(t.Context(), page, nil)
	if err != nil || last.Status != 200 {
		t.Fatalf("the browser ends at %v with status %d: %v\n%s", last.URL, last.Status, err, last.Body)
	}
}

// file returns the path of a copy of a file that curfew login writes for other programs. The client deletes the originals
// when the session ends. The copies stay, as in the hands of a thief.
func (u *user) file(name string) string { return filepath.Join(u.Home, "copies", name) }

func (u *user) copyFiles(t *testing.T) {
	t.Helper()
	kit.Check(t, os.MkdirAll(filepath.Join(u.Home, "copies"), 0o700))
	for _, name := range []string{"cert.pem", "key.pem", "ca.pem"} {
		found, err := filepath.Glob(filepath.Join(u.Home, "curfew", "*", name))
		if err != nil || len(found) != 1 {
			t.Fatalf("%s of the client: %v, %v", name, found, err)
		}
		body, err := os.ReadFile(found[0])
		if err == nil {
			err = os.WriteFile(u.file(name), body, 0o600)
		}
		kit.Check(t, err)
	}
}

// login signs in with the curfew command. A browser fills in the provider's forms.
func (u *user) login(t *testing.T, more ...string) api.Session {
	t.Helper()

	s := u.signIn(t, append([]string{"login", u.Agent.Gateway, "--accept-new"}, more...)...)
	u.copyFiles(t)
	return s
}

// signIn runs a command that signs in with a browser.
func (u *user) signIn(t *testing.T, args ...string) api.Session {
	t.Helper()
	r := u.SignIn(t, append(args, "--no-browser", "-o", "json")...)
	var s api.Session
	if err := json.Unmarshal([]byte(r.Stdout), &s); err != nil || r.Code != 0 {
		t.Fatalf("curfew %s: %v: %+v", args[0], err, r)
	}
	return s
}

// desk is an agent with four services and a real OpenID provider.
type desk struct {
	*harness.Agent
	ports map[string]string // addresses of the services db and cache
	ssh   *peers.SSH
}

// newDesk starts a desk. more is added to the agent's configuration. wrapper is a command that runs the agent.
func newDesk(t *testing.T, more string, wrapper ...string) *desk {
	t.Helper()
	d := &desk{ports: map[string]string{}, ssh: peers.OpenSSH(t)}
	for _, name := range []string{"db", "cache"} {
		d.ports[name] = fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	}
	secret := kit.TempFile(t, "secret", "a-secret-of-the-test")
	// The provider and the agent need each other's address.
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	provider := oidc.Start(t, oidc.Options{
		Clients: []oidc.Client{oidc.WebClient("curfew", "a-secret-of-the-test", "https://"+gateway+"/callback/idp")},
		Users:   map[string]oidc.Claims{"alice": {"sub": "alice", "name": "Alice", "email": "alice@example.com", "groups": []string{"dba"}}},
	})
	d.Agent = harness.Start(t, harness.Config{
		Gateway: gateway,
		Services: fmt.Sprintf(`  - {name: db, listen: [%q], protocol: postgres, upstream: %q, allow: 'identity.subject == "alice"'}
  - {name: cache, listen: [%q], upstream: %q, allow: 'identity.subject == "alice"'}
  - {name: web, upstream: %q, allow: 'identity.subject == "alice"'}
  - {name: shell, upstream: %q, allow: 'identity.subject == "alice"'}
`, d.ports["db"], peers.Postgres(t), d.ports["cache"], peers.Redis(t), peers.Ticker(t, 100*time.Millisecond), d.ssh.Addr),
		Extra:   fmt.Sprintf("%s\nproviders:\n  - {name: idp, issuer: %q, client_id: curfew, client_secret_file: %q}\n", more, provider.Issuer, secret),
		Wrapper: wrapper,
	})
	harness.Eventually(t, "the provider to be reached", func() error {
		s, err := d.Control.Status(t.Context())
		if err == nil && len(s.Problems) > 0 {
			err = fmt.Errorf("%v", s.Problems)
		}
		return err
	})
	return d
}

// runningClient is a client that runs until its connection ends.
type runningClient struct {
	name string
	ends chan ended
}

type ended struct {
	at     time.Time
	result string // error and output
}

func (d *desk) psql(t *testing.T, u *user, sql string) *exec.Cmd {
	host, port, _ := net.SplitHostPort(d.ports["db"])
	return u.with(t, "psql", "-At", "-c", sql, fmt.Sprintf(
		"host=%s port=%s user=postgres sslmode=verify-ca sslcert=%s sslkey=%s sslrootcert=%s",
		host, port, u.file("cert.pem"), u.file("key.pem"), u.file("ca.pem")))
}

func (d *desk) redis(t *testing.T, u *user, args ...string) *exec.Cmd {
	host, port, _ := net.SplitHostPort(d.ports["cache"])
	return u.with(t, "redis-cli", append([]string{"-h", host, "-p", port, "--tls", "--cert", u.file("cert.pem"), "--key", u.file("key.pem"), "--cacert", u.file("ca.pem")}, args...)...)
}

// with returns a program other than curfew that this user runs.
func (u *user) with(t *testing.T, name string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := u.Exec(t, peers.Find(t, name), args...)
	cmd.Env = append(cmd.Env, "PGSSLCERTMODE=allow")
	return cmd
}

// follow starts cmd and waits for its first line of output. The result reports the end of cmd.
func follow(t *testing.T, name string, cmd *exec.Cmd) *runningClient {
	t.Helper()
	out := kit.Must(cmd.StdoutPipe())(t)
	var errOut strings.Builder
	cmd.Stderr = &errOut
	kit.Check(t, cmd.Start())
	e := &runningClient{name: name, ends: make(chan ended, 1)}
	first := make(chan string, 1)
	go func() {
		r := bufio.NewReader(out)
		line, _ := r.ReadString('\n') // empty without output
		first <- line
		n, _ := io.Copy(io.Discard, r) // ends with the process
		err := cmd.Wait()
		e.ends <- ended{time.Now(), fmt.Sprintf("%v after %d more bytes: %s", err, n, strings.TrimSpace(errOut.String()))}
	}()
	select {
	case line := <-first:
		if line == "" {
			t.Fatalf("%s printed nothing: %s", name, (<-e.ends).result)
		}
	case <-time.After(harness.Timeout):
		t.Fatalf("%s does not print anything", name)
	}
	return e
}

// tick opens a websocket through "curfew connect" and reads from it until it ends.
func (d *desk) tick(t *testing.T, u *user) *runningClient {
	t.Helper()
	local := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	tunnel := u.Command(t, "connect", "web", "--listen", local)
	p := peers.Start(t, tunnel)
	kit.Eventually(t, "the port", func() bool { return strings.Contains(p.Output(), local) }) // a probe would be counted
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	t.Cleanup(cancel)
	ws, _, err := websocket.Dial(ctx, "ws://"+local, nil)
	if err != nil {
		t.Fatalf("websocket: %v\n%s", err, p.Output())
	}
	if _, _, err := ws.Read(ctx); err != nil {
		t.Fatalf("websocket: %v\n%s", err, p.Output())
	}
	e := &runningClient{name: "websocket", ends: make(chan ended, 1)}
	go func() {
		for {
			if _, _, err := ws.Read(context.Background()); err != nil {
				e.ends <- ended{time.Now(), err.Error()}
				return
			}
		}
	}()
	return e
}

func (d *desk) openEverything(t *testing.T, u *user) []*runningClient {
	t.Helper()
	stdio := []string{u.Program, "connect", "shell", "--stdio"}
	ssh := d.ssh.Command(t, stdio, "while sleep 0.1; do date; done")
	ssh.Env = u.Environ()
	return []*runningClient{
		follow(t, "psql COPY", d.psql(t, u, "copy (select i, repeat('x', 5000), pg_sleep(0.01) from generate_series(1, 1000000) i) to stdout")),
		follow(t, "redis SUBSCRIBE", d.redis(t, u, "subscribe", "news")),
		follow(t, "ssh", ssh),
		d.tick(t, u),
	}
}

// refusedEverywhere checks that no client can connect.
func (d *desk) refusedEverywhere(t *testing.T, u *user) {
	t.Helper()
	ssh := d.ssh.Command(t, []string{u.Program, "connect", "shell", "--stdio"}, "true")
	ssh.Env = u.Environ()
	for name, cmd := range map[string]*exec.Cmd{
		"psql": d.psql(t, u, "select 1"), "redis-cli": d.redis(t, u, "ping"), "ssh": ssh,
		"curfew connect": u.Command(t, "connect", "web", "--", "true"),
	} {
		r := u.Run(t, cmd)
		hasFailed := r.Code > 0 || strings.Contains(r.Stdout+r.Stderr, "rror")
		usesCurfew := name == "ssh" || name == "curfew connect" // it also fails after a timeout of its own
		if !hasFailed || usesCurfew && !strings.Contains(r.Stderr, "curfew login") {
			t.Errorf("%s is not refused after the end: %+v", name, r)
		}
	}
}

// maxSlew is how far the wall clock can move before a deadline. Sessions use another clock.
const maxSlew = 100 * time.Millisecond

// A user signs in at a real OpenID provider and uses psql, redis-cli, ssh and a websocket. A second sign-in with the same key keeps
// the connections. At the new deadline all connections end and new ones are refused. The user can sign in again.
func TestEveryClientIsCutAtTheDeadline(t *testing.T) {
	t.Parallel()
	d := newDesk(t, "sessions: {absolute_timeout: 1h}")
	u := newUser(t, d.Agent, "alice")
	old := u.login(t)
	if old.Identity.Subject != "alice" {
		t.Fatalf("signed in as %+v", old)
	}
	running := d.openEverything(t, u)
	d.limitSessions(t, "5s")
	next := u.signIn(t, "extend")
	if next.ID == old.ID || next.Left.Duration() > 5*time.Second {
		t.Fatalf("extended to %+v", next)
	}
	if got := d.MustCurfew(t, "sessions", "show", old.ID.String()).Stdout; !strings.Contains(got, "superseded") {
		t.Errorf("the old session:\n%s", got)
	}
	for _, e := range running {
		select {
		case end := <-e.ends:
			late := end.at.Sub(next.Deadline)
			if t.Logf("%s, %v after the deadline: %s", e.name, late, end.result); late < -maxSlew {
				t.Errorf("%s ended %v before the deadline", e.name, -late)
			}
		case <-time.After(harness.Timeout):
			t.Fatalf("%s was not cut", e.name)
		}
	}
	d.refusedEverywhere(t, u)
	out, err := u.Command(t, "status").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "absolute-timeout") {
		t.Errorf("curfew status has no reason for the end: %v\n%s", err, out)
	}
	mallory := newUser(t, d.Agent, "bob")
	if out, err := mallory.Command(t, "extend", "--agent", d.Gateway, "--no-browser").CombinedOutput(); err == nil || !strings.Contains(string(out), "curfew login") {
		t.Errorf("extended without a session: %v\n%s", err, out)
	}
	d.limitSessions(t, "1h")
	u.login(t)
	if out, err := d.psql(t, u, "select 42").CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != "42" {
		t.Errorf("after signing in again: %v\n%s", err, out)
	}
}

// Neither a sign-in nor curfew extend makes a session that lasts beyond ends_at. The user learns that.
func TestSessionsEndAtATimeOfDay(t *testing.T) {
	t.Parallel()
	end := time.Now().Add(time.Hour).Truncate(time.Minute).In(time.FixedZone("Tokyo", 9*60*60))
	d := newDesk(t, fmt.Sprintf("sessions: {absolute_timeout: 10m, ends_at: %q, time_zone: Asia/Tokyo}", end.Format("15:04")))
	u := newUser(t, d.Agent, "alice")
	if s := u.login(t); s.DailyEnd || s.Left.Duration() > 10*time.Minute {
		t.Errorf("with an earlier timeout: %+v", s)
	}
	d.limitSessions(t, "8h")
	for _, s := range []api.Session{u.signIn(t, "extend"), u.login(t)} {
		if !s.DailyEnd || !s.Deadline.Round(time.Minute).Equal(end) {
			t.Errorf("%+v, want the end at %v", s, end)
		}
	}
}

// limitSessions reloads the agent with another absolute_timeout for new sessions.
func (d *desk) limitSessions(t *testing.T, timeout string) {
	t.Helper()
	old := kit.Must(os.ReadFile(d.ConfigPath()))(t)
	changed := regexp.MustCompile(`absolute_timeout: \w+`).ReplaceAll(old, []byte("absolute_timeout: "+timeout))
	kit.Check(t, os.WriteFile(d.ConfigPath(), changed, 0o600))
	d.Reload(t)
}

// A kill by an operator and a sign-out end the connections of all clients.
func TestEveryClientIsCutByKillAndLogout(t *testing.T) {
	t.Parallel()
	d := newDesk(t, "sessions: {absolute_timeout: 1h}")
	u := newUser(t, d.Agent, "alice")
	for _, how := range []string{"kill", "logout"} {
		s := u.login(t)
		running := d.openEverything(t, u)
		if how == "kill" {
			k, res := d.KillJSON(t, s.ID.String(), "--reason", "a test of kills")
			if res.Code != 0 || k.Destroyed+k.Gone != 4 || !k.Verified {
				t.Fatalf("kill: %+v %+v", k, res)
			}
		} else if out, err := u.Command(t, "logout").CombinedOutput(); err != nil {
			t.Fatalf("logout: %v\n%s", err, out)
		}
		for _, e := range running {
			select {
			case <-e.ends:
			case <-time.After(harness.Timeout):
				t.Fatalf("%s: %s was not cut", how, e.name)
			}
		}
		if how == "kill" {
			d.refusedEverywhere(t, u)
			out, err := u.Command(t, "connect", "web", "--", "true").CombinedOutput()
			if err == nil || !strings.Contains(string(out), "a test of kills") || !strings.Contains(string(out), "curfew login") {
				t.Errorf("curfew connect has no reason or no hint: %v\n%s", err, out)
			}
		}
	}
}
