// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// day is a laptop with curfew up, and its servers.
type day struct {
	*laptop
	up    *peers.Process
	ports map[string]string
}

func TestADayOfALaptop(t *testing.T) {
	t.Parallel()
	peers.Need(t, "psql", "pg_isready", "redis-cli", "mariadb", "curl")
	unused := harness.SiteAddress(t) // these two are only refused
	services := service("db", peers.Postgres(t), "protocol: postgres", "max_connections: 1") +
		service("cache", peers.Redis(t), "protocol: redis") +
		service("orders", unused, "protocol: mysql") +
		service("wiki", unused, "protocol: http", "host: wiki.curfew.test")
	site := newSite(t, services, "sessions: {absolute_timeout: 8h}")

	d := &day{laptop: newLaptop(t, site, netfault.NewLine(t, 0))}
	d.up, d.ports = d.startUp()

	// Work. The lock is held by the connection.
	psql := d.openPrompt(d.psql())
	redis := d.openPrompt(d.client("redis-cli", "cache", "-h", "{host}", "-p", "{port}"))
	psql.expect("select 'locked ' || pg_try_advisory_lock(1);", "locked true")
	redis.expect("incr visits", "(integer) 1")

	// Another Wi-Fi. The service has room for one connection, and psql connects again at once.
	d.line.LeaveNetwork(t)
	d.line.JoinNetwork(t, 3)
	psql.expect("select 1;", "curfew: the connection was lost because this computer's network changed")
	psql.expect("select 'locked again ' || pg_try_advisory_lock(1);", "locked again true")
	redis.retry("incr visits", "(integer) 2")
	kit.Eventually(t, "the trail has the reason", func() bool {
		return strings.Count(site.MustCurfew(t, "audit", "-o", "json").Stdout, `"client-lost"`) == 2
	})

	d.sleepUntilTheSessionHasExpired()

	// The morning.
	const reason = "curfew: your session has ended: "
	psql.expect("select 1;", reason)
	redis.retry("incr visits", reason)
	for _, program := range []*exec.Cmd{
		d.psql("-c", "select 1"),
		d.psql("-d", "sslmode=require dbname=postgres", "-c", "select 1"),
		d.psql("-d", "sslmode=disable dbname=postgres", "-c", "select 1"),
		d.client("mariadb", "orders", "--no-defaults", "-h", "{host}", "-P", "{port}", "-e", "select 1"),
		d.client("redis-cli", "cache", "-h", "{host}", "-p", "{port}", "ping"),
		d.client("curl", "wiki", "-sS", "--noproxy", "*", "http://{host}:{port}/"),
	} {
		r := d.run(program)
		if shown := r.Stdout + r.Stderr; strings.Count(shown, reason) != 1 || !strings.Contains(shown, "curfew login") {
			t.Errorf("%v shows: %s", program, shown)
		}
	}
	d.expect(d.client("pg_isready", "db", "-h", "{host}", "-p", "{port}"), 1, "rejecting")
	d.expect(d.curfew("up"), 0, "warning: your session has ended")

	d.atSite(func() { d.login(site) })
	d.expect(d.psql("-c", "select 'locked today ' || pg_try_advisory_lock(1)"), 0, "locked today true")
	redis.retry("incr visits", "(integer) 3")
}

// sleepUntilTheSessionHasExpired closes the lid. The agent's goodbyes and resets are lost meanwhile.
func (d *day) sleepUntilTheSessionHasExpired() {
	harness.Signal(d.t, d.up.Process.Pid, syscall.SIGSTOP)
	resume := d.line.Pause()

	d.setTimeout("8h", "2s")
	d.atSite(func() { d.expect(d.curfew("extend"), 0, "") }) // the session gets the short timeout
	d.setTimeout("2s", "8h")
	kit.Eventually(d.t, "the session has expired, and its connections are gone", func() bool {
		status, err := d.site.Control.Status(d.t.Context())
		return err == nil && status.Sessions+status.Connections == 0
	})

	resume()
	harness.Signal(d.t, d.up.Process.Pid, syscall.SIGCONT)
}

func (d *day) setTimeout(from, to string) {
	d.site.Reconfigure(d.t, "absolute_timeout: "+from, "absolute_timeout: "+to)
}

// atSite runs the commands of f in the site's network, because the provider is on its loopback.
func (l *laptop) atSite(f func()) {
	line := l.line
	l.moveTo(nil)
	f()
	l.moveTo(line)
}

// client returns a program for the local port of a service.
func (d *day) client(program, service string, args ...string) *exec.Cmd {
	host, port, err := net.SplitHostPort(d.ports[service])
	kit.Check(d.t, err)

	for i := range args {
		args[i] = strings.NewReplacer("{host}", host, "{port}", port).Replace(args[i])
	}
	return d.command(program, args...)
}

func (d *day) psql(args ...string) *exec.Cmd {
	return d.client("psql", "db", append([]string{"-XAtw", "-h", "{host}", "-p", "{port}", "-U", "postgres"}, args...)...)
}

// prompt is a program at a terminal. Only there does it connect again by itself.
type prompt struct {
	t testing.TB
	*peers.Process
	keys io.Writer
}

func (d *day) openPrompt(program *exec.Cmd) *prompt {
	line := "stty -echo cols 200 rows 50; exec " + strings.Join(program.Args, " ")
	cmd := d.command("script", "--quiet", "--command", line, os.DevNull)
	cmd.Env = append(cmd.Env, "TERM=dumb", "PAGER=cat")
	keys := kit.Must(cmd.StdinPipe())(d.t)
	return &prompt{d.t, d.start(cmd), keys}
}

// enter types a line, and returns a function that returns the output since then.
func (p *prompt) enter(line string) (output func() string) {
	before := len(p.Output())
	kit.Must(fmt.Fprintln(p.keys, line))(p.t)
	return func() string { return p.Output()[before:] }
}

func (p *prompt) expect(line, want string) {
	p.t.Helper()
	output := p.enter(line)
	kit.Eventually(p.t, line+" shows "+want, func() bool { return strings.Contains(output(), want) })
}

// redisError matches the whole line of a lost connection, or of an error reply.
var redisError = regexp.MustCompile(`(Error:|\(error\)) .*\n`)

// retry is expect for redis-cli, which may still have its old connection. It then reports the end of that connection,
// or gets the old refusal again: a refused connection stays open for a moment, and answers each command.
func (p *prompt) retry(line, want string) {
	p.t.Helper()
	output := p.enter(line)
	kit.Eventually(p.t, line+" shows "+want, func() bool {
		shown := output()
		if strings.Contains(shown, want) {
			return true
		}

		if redisError.MatchString(shown) {
			output = p.enter(line)
		}
		return false
	})
}
