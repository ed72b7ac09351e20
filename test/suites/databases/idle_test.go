// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/demo/demoprovider"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// idleConfig starts a provider at which people sign in, and returns a configuration with a short idle timeout.
func idleConfig(t *testing.T) harness.Config {
	gateway, secret := freeAddr(t), peers.Account{Password: "secret"}
	p, err := demoprovider.Listen(demoprovider.Config{
		ClientID: "curfew", ClientSecret: secret.Password, RedirectURL: "https://" + gateway + "/callback/sso",
		Users: []demoprovider.User{{Name: "alice"}},
	})
	kit.Check(t, err)
	go func() { _ = p.Run(t.Context()) }() // sign-ins fail, too
	return harness.Config{Gateway: gateway, Extra: fmt.Sprintf("sessions: {idle_timeout: 8s}\n"+
		"providers: [{name: sso, issuer: %q, client_id: curfew, client_secret_file: %q}]", p.Issuer(), secret.PasswordFile(t))}
}

// newPerson returns a client with a new session of a person.
func (a *agent) newPerson(t *testing.T, at cell) *client {
	laptop := a.newLaptop(t)
	laptop.Env = append(laptop.Env, "BROWSER="+harness.Demo(t)+" browser")

	var session api.Session
	login := laptop.MustCurfew(t, "login", "--accept-new", "-o", "json")
	if err := json.Unmarshal([]byte(login.Stdout), &session); err != nil {
		t.Fatalf("curfew login: %v: %+v", err, login)
	}
	return a.clientOf(t, at, laptop, session.ID.String())
}

// repeat types a text once a second, until the program ends.
func (p *program) repeat(text string) *program {
	go func() {
		for tick := time.Tick(time.Second); !p.hasExited(); <-tick {
			_, _ = io.WriteString(p.input, text) // it may just have exited
		}
	}()
	return p
}

// checkIdle waits until the idle clients have lost their sessions. The active ones, which began earlier, must not have.
func (a *agent) checkIdle(t *testing.T, active, idle map[string]*client) {
	var live string
	harness.Eventually(t, "the idle timeout", func() error {
		live = a.MustCurfew(t, "sessions", "list", "-o", "json").Stdout
		for name, c := range idle {
			if strings.Contains(live, c.session) {
				return fmt.Errorf("%s: the session lives", name)
			}
		}
		return nil
	})
	for name, c := range active {
		if !strings.Contains(live, c.session) {
			t.Errorf("%s: the session has ended", name)
		}
	}
}

func testIdle(t *testing.T, f *fixture) {
	counting := service{name: "counting", extra: ", count_keepalives: true"}
	a, at := f.startAgent(t, idleConfig(t), plainService, counting), cell{localPort, plainService}
	keepAlive, work := "SELECT 1;\n", "SELECT 10 + 1;\n"
	if f.protocol == "redis" {
		keepAlive, work = "PING 1\n", "ECHO 1\n"
	}
	repeating := func(c *client, text string) *client {
		c.open(t).repeat(text).waitFor(t, `(?m)^1+$`)
		return c
	}
	active := map[string]*client{
		"work":             repeating(a.newPerson(t, at), work),
		"a machine":        repeating(a.newClient(t, at), keepAlive),
		"count_keepalives": repeating(a.newPerson(t, cell{ownPort, counting}), keepAlive),
	}
	release, writer := f.blockWrites(t), a.newPerson(t, at)
	writer.beginWrite(t)
	idle := map[string]*client{"keep-alives": repeating(a.newPerson(t, at), keepAlive)}
	committed := 1
	if f.protocol == "redis" {
		idle["a blocked command"], committed = writer, 0
	} else {
		active["a running statement"] = writer
	}
	a.checkIdle(t, active, idle)
	release(committed)
}

func TestIdleSSH(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	sshd := peers.OpenSSH(t)
	f := &fixture{dialect: &dialect{protocol: "ssh"}, db: peers.Database{Addr: sshd.Addr}}
	a := f.startAgent(t, idleConfig(t), plainService)
	run := func(typed, ready, program string, args ...string) *client {
		c := a.newPerson(t, cell{ownPort, plainService})
		connect := c.laptop.Command(t, "connect", "--stdio", plainService.name)
		start(t, c.laptop.Exec(t, program, append(sshd.Options(connect.Args), args...)...)).repeat(typed).waitFor(t, ready)
		return c
	}
	const shell, alive = "echo ready; cat", "-oServerAliveInterval=1"
	large := t.TempDir() + "/large"
	start(t, command(t, "truncate", []string{"-s", "1G", large})).finish(t)
	a.checkIdle(t, map[string]*client{
		"typing":   run("x", "ready", "ssh", "-tt", sshd.Host(), shell),
		"a job":    run("a line for a silent command\n", "ready", "ssh", sshd.Host(), shell+" >/dev/null"),
		"download": run("", "subsystem", "scp", "-v", "-l", "2000", sshd.Host()+":"+large, large+".copy"),
	}, map[string]*client{
		"keep-alives": run("", "ready", "ssh", alive, sshd.Host(), shell),
		"with compression": run("", "ready", "ssh", "-oServerAliveInterval=5", "-C", "-caes128-gcm@openssh.com",
			sshd.Host(), shell),
	})
}
