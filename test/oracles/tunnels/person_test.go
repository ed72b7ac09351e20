// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// program is a command line for desk.begin.
type program struct {
	name, command string
	quick         bool // not long
}

const (
	watchQuery   = `printf '%s\n' "select lower('READY'), count(*) from pg_class" '\watch 2'` // an error says no "ready"
	watchCommand = watchQuery + ` | curfew connect db -- PSQL`
	notifier     = `select pg_notify('news', repeat('x', 7000) || g) from generate_series(1, 3) g \\\\watch 1`
	slowWriter   = `while head -c 32768 /dev/zero; do sleep 0.2; done`
	slowReader   = `{ head -c 1 >/dev/null; echo ready; while head -c 300000 >/dev/null; do sleep 0.2; done; }`
)

// forgottenPrograms must not hold the session of a person who has left.
var forgottenPrograms = []program{
	{"psql's watch", watchCommand, true},
	{"a script that connects every second",
		`while curfew connect db -- PSQL -c "select 'ready'"; do sleep 1; done`, false},
	{"a poll of a web application",
		`curfew connect app -- sh -c 'while curl -fsS http://{host}:{port}/; do sleep 2; done'`, true},
	{"a tab behind ssh -L", `SSH -N -L FREE:WEB box & while sleep 2; do curl -s http://localhost:FREE/; done`, false},
	{"a busy LISTEN", `{ echo "listen news;"; ` + watchQuery + `; } | curfew connect db -- PSQL`, false},
	{"a poll of Redis", `curfew connect cache -- redis-cli -p {port} -r -1 -i 2 echo ready`, false},
	{"a poll through a connector", `while echo ready $(date +%N); do sleep 1; done | curfew connect --stdio far.lab`, false},
}

// slowPrograms must stay while their owner is at the computer. Without her, they need --keep-active.
var slowPrograms = []program{
	{"a silent command over ssh", `SSH box 'echo ready; sleep 600'`, true},
	{"tail -f", `SSH box 'while echo ready; do sleep 2; done | tail -f -n +1 - & echo ready; wait'`, false},
	{"a slow script", `while echo ready; do sleep 5; done | curfew connect --stdio far.lab`, false},
	{"an open transaction", `curfew connect db -- PSQL -c begin -c "select 'ready'" -f -`, false},
	{"psql -c in each half timeout", `while curfew connect db -- PSQL -c "select 'ready'"; do sleep 10; done`, true},
}

// jobs must stay without their owner.
var jobs = []program{
	{"a long statement", `curfew connect db -- PSQL -c "select 'ready'" -c "select pg_sleep(600)"`, true},
	{"a dump", `curfew connect db -- PSQL -c "copy (select repeat('x', 9999), generate_series(1, 9999999)) to stdout" | ` +
		slowReader, false},
	{"an upload over ssh", slowWriter + ` | SSH box 'echo ready; cat >/dev/null'`, false},
	{"a download over ssh", `SSH box '` + slowWriter + `' | ` + slowReader, false},
	{"an upload to a web application", `echo ready; ` + slowWriter +
		` | curfew connect app -- curl -fsS -T - http://{host}:{port}/`, false},
	{"a download", `curfew connect --stdio download | ` + slowReader, false},
	{"--keep-active", `curfew connect --keep-active echo -- sh -c 'echo ready; sleep 600'`, false},
}

func TestIdleFollowsThePerson(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	site := o.site(t, personTimeout, "")
	o.notify(t)

	var all together
	defer all.Wait()
	play := func(programs []program, present bool, judge func(*desk)) {
		for _, p := range programs {
			if !kit.Selects(!p.quick) {
				continue
			}

			all.run(t, p.name, func(t *testing.T, signedIn func()) {
				d := o.newDesk(t, site, peers.StartX11(t))
				if present {
					d.stay()
				}
				d.begin(p.command)
				signedIn()
				judge(d)
			})
		}
	}

	play(slowPrograms, true, (*desk).mustStay)
	play(jobs, false, (*desk).mustStay)
	play(forgottenPrograms, false, (*desk).mustEnd)
}

// notify sends 21 kB of notifications a second, past Curfew.
func (o *office) notify(t testing.TB) {
	host, port, _ := net.SplitHostPort(o.postgres)
	l := &laptop{Laptop: harness.NewLaptop(t), t: t}
	l.start(l.command("sh", "-c", fmt.Sprintf(`printf "%s\n" | exec psql -XAt -h %s -p %s -U postgres`, notifier, host, port)))
}

func TestIdleCountsPersonWithOtherSettings(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	o := newOffice(t)
	site := o.site(t, personTimeout, "forbid_keep_active: true")

	var all together
	defer all.Wait()
	atX11 := func(name string, play func(*desk)) {
		all.run(t, name, func(t *testing.T, signedIn func()) {
			d := o.newDesk(t, site, peers.StartX11(t))
			signedIn()
			play(d)
		})
	}

	all.run(t, "beside a desktop that nobody uses", func(t *testing.T, signedIn func()) {
		unused := peers.StartX11(t)
		signedIn()
		time.Sleep(62 * time.Second)
		typesIntoPsql(o.newDesk(t, site, unused), "because this computer's desktop hasn't been used")
	})
	all.run(t, "a pool", func(t *testing.T, signedIn func()) {
		d := o.newDesk(t, o.site(t, 40*time.Second, ""), peers.StartX11(t))
		d.begin(poolCommand(t))
		signedIn()
		d.mustEnd()
	})
	for name, c := range map[string]struct {
		prepare func(*laptop)
		status  string
	}{
		"without a display": {withEnv("DISPLAY="), "traffic from your applications resets the idle timeout because"},
		"under Wayland":     {withEnv("WAYLAND_DISPLAY=wayland-0"), "Wayland"},
		"in a remote shell": {withEnv("SSH_CONNECTION=192.0.2.1 1 192.0.2.2 22"), "remote shell"},
	} {
		all.run(t, name, func(t *testing.T, signedIn func()) {
			d := o.newDesk(t, site, peers.StartX11(t), c.prepare)
			signedIn()
			typesIntoPsql(d, c.status)
		})
	}

	all.run(t, "GNOME", func(t *testing.T, signedIn func()) {
		gnome := peers.StartGNOME(t)
		d := o.newDesk(t, site, gnome)
		signedIn()
		staysUntilSheLeaves(d, "GNOME")
	})
	atX11("X11", func(d *desk) { staysUntilSheLeaves(d, "X11") })
	atX11("input without a connection", func(d *desk) {
		d.stay()
		d.open(d.up()["echo"]).Close()
		d.mustEnd()
	})
	atX11("idle_timeout of a service", serviceCutsAPresentPerson)
	atX11("ignore_activity", func(d *desk) {
		d.stay()
		poll(d.open(d.up()["ignored"]))
		d.mustEnd()
	})
	atX11("count_keepalives", func(d *desk) {
		poll(d.open(d.up()["counting"]))
		d.mustStay()
	})
	atX11("a port for other users", func(d *desk) { pollsAtSharedPort(d, "127.0.0.1", "--allow-other-users") })
	atX11("a port outside loopback", func(d *desk) { pollsAtSharedPort(d, "0.0.0.0", "--allow-other-users") })
}

func withEnv(variable string) func(*laptop) {
	return func(l *laptop) { l.Env = append(l.Env, variable) }
}

func poolCommand(t testing.TB) string {
	jars := []string{"/usr/share/java/HikariCP.jar", "/usr/share/java/postgresql.jar", "/usr/share/java/slf4j-api.jar"}
	peers.Need(t, append(jars, "java")...)
	return "curfew connect db -- java -XX:TieredStopAtLevel=1 -cp " + strings.Join(jars, ":") +
		" programs/Pool.java 'jdbc:postgresql://{host}:{port}/postgres?user=postgres'"
}

// typesIntoPsql works by a way that no desktop sees. Status is a text that curfew status must print.
func typesIntoPsql(d *desk, status string) {
	d.expect(d.curfew("status"), 0, status)
	_, keyboard := d.begin(d.Program + ` connect db -- PSQL -c "select 'ready'" -f -`)

	work(personTime, func() bool {
		_, err := fmt.Fprintln(keyboard, "select now();")
		return err == nil
	})
	if !d.isLive() {
		d.t.Error("the session has ended")
	}
}

// staysUntilSheLeaves also checks what the user and the operator are told.
func staysUntilSheLeaves(d *desk, source string) {
	up, ports := d.startUp()
	conn := d.open(ports["echo"])
	probe.MustWork(d.t, conn)
	d.expect(d.curfew("status"), 0, "keyboard and mouse input ("+source+")")
	d.expect(d.curfew("status"), 0, "except for counting, ignored")

	work(personTime, func() bool {
		d.desktop.Nudge()
		return true
	})
	probe.MustWork(d.t, conn)
	listed := d.site.MustCurfew(d.t, "connections", "--session", d.session.ID.String()).Stdout
	if !strings.Contains(listed, "(input)") {
		d.t.Errorf("the operator cannot tell the rule:\n%s", listed)
	}

	poll(conn)
	d.mustEnd()
	d.awaitOutput(up, "to sign in again; run long jobs with `curfew connect --keep-active", kit.Patience)
}

func serviceCutsAPresentPerson(d *desk) {
	d.stay()
	address := d.up()["brief"]
	used, unused := d.open(address), d.open(address)
	probe.MustWork(d.t, unused)

	work(personTime, func() bool {
		probe.MustWork(d.t, used)
		return true
	})
	probe.MustEnd(d.t, unused)
	probe.MustWork(d.t, used)
}

// pollsAtSharedPort stands for another person, of whom this desktop knows nothing.
func pollsAtSharedPort(d *desk, host string, flags ...string) {
	port := fmt.Sprint(peers.FreePort(d.t))
	p := d.start(d.curfew(append([]string{"connect", "echo", "--listen", host + ":" + port}, flags...)...))
	d.awaitOutput(p, port, kit.Patience)

	poll(d.open("127.0.0.1:" + port))
	d.mustStay()
}
