// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const (
	// personTimeout leaves a statement time to become long.
	personTimeout = 20 * time.Second
	// personTime is longer than a session lasts after its last input: a mark can add ten seconds.
	personTime = personTimeout + 15*time.Second
)

// office has the servers for the tests of idle_counts: person.
type office struct {
	postgres, redis, echo, web string
	sshd                       *peers.SSH
}

func newOffice(t testing.TB) *office {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // the end of a session breaks it
		fmt.Fprintln(w, "ready", time.Now())
	}))
	t.Cleanup(web.Close)

	return &office{postgres: peers.Postgres(t), redis: peers.Redis(t), echo: peers.StartEcho(t),
		web: web.Listener.Addr().String(), sshd: peers.OpenSSH(t)}
}

// site starts an agent. Sessions has further keys for that section.
func (o *office) site(t testing.TB, timeout time.Duration, sessions string) *harness.Agent {
	site := newSite(t, service("db", o.postgres, "protocol: postgres")+service("cache", o.redis, "protocol: redis")+
		service("box", o.sshd.Addr, "protocol: ssh")+service("app", o.web, "protocol: http", "host: app.test")+
		service("far", o.echo, "connectors: {}")+service("echo", o.echo)+service("download", startDownload(t))+
		service("brief", o.echo, "idle_timeout: 10s")+service("ignored", o.echo, "ignore_activity: true")+
		service("counting", o.echo, "count_keepalives: true"),
		harness.OwnCluster(t)+fmt.Sprintf("sessions: {idle_timeout: %v, %s}", timeout, sessions))

	(&harness.Connector{Token: site.ConnectorToken(t, "lab"), Allow: []string{o.echo}}).Start(t)
	site.WaitConnector(t, "lab")
	return site
}

// desktop is a source of input.
type desktop interface {
	Env() []string
	Nudge()
}

// desk is a laptop whose user has just signed in.
type desk struct {
	*laptop
	office  *office
	desktop desktop // or nil
}

// newDesk signs in. Prepare can change the laptop before.
func (o *office) newDesk(t testing.TB, site *harness.Agent, at desktop, prepare ...func(*laptop)) *desk {
	l := newSignedOutLaptop(t, site)
	if at != nil {
		l.Env = append(l.Env, at.Env()...)
	}
	for _, change := range prepare {
		change(l)
	}

	l.login(site)
	return &desk{laptop: l, office: o, desktop: at}
}

// stay moves the pointer every few seconds, until the end of the test.
func (d *desk) stay() {
	var moving sync.WaitGroup
	d.t.Cleanup(moving.Wait)
	moving.Go(func() {
		for d.t.Context().Err() == nil {
			d.desktop.Nudge()
			select {
			case <-d.t.Context().Done():
			case <-time.After(3 * time.Second):
			}
		}
	})
}

// begin starts a command line, and waits until it prints "ready". PSQL, SSH, WEB and FREE in it stand for programs,
// for the address of the web server, and for a free port.
func (d *desk) begin(command string) (*peers.Process, io.Writer) {
	if strings.Contains(command, "SSH") {
		d.addSSHConfig()
	}

	p, keyboard := d.shell(strings.NewReplacer(
		"PSQL", "psql -XAt -h {host} -p {port} -U postgres",
		"SSH", d.ssh(d.office.sshd).String(),
		"WEB", d.office.web,
		"FREE", fmt.Sprint(peers.FreePort(d.t)),
	).Replace(command))
	d.awaitOutput(p, "ready", kit.Patience)
	return p, keyboard
}

// isLive asks the agent, so that the laptop sends nothing.
func (d *desk) isLive() bool {
	d.t.Helper()
	shown := d.site.MustCurfew(d.t, "sessions", "show", d.session.ID.String(), "-o", "json").Stdout
	isLive := strings.Contains(shown, `"live"`)
	if !isLive && !strings.Contains(shown, `"idle-timeout"`) {
		d.t.Fatalf("the session has ended for another reason: %s", shown)
	}
	return isLive
}

func (d *desk) mustStay() {
	d.t.Helper()
	time.Sleep(personTime)
	if !d.isLive() {
		d.t.Error("the session has ended")
	}
}

func (d *desk) mustEnd() {
	d.t.Helper()
	for start := time.Now(); d.isLive(); time.Sleep(2 * time.Second) {
		if time.Since(start) > forgetTime {
			d.t.Fatal("the session does not end")
		}
	}
}

// poll sends a request of a new size every second, as a program at work does, until the connection ends.
func poll(conn net.Conn) {
	go func() { _, _ = io.Copy(io.Discard, conn) }() // until the end
	go func() {
		for size := 100; ; size++ {
			if _, err := conn.Write(make([]byte, size)); err != nil {
				return
			}
			time.Sleep(time.Second)
		}
	}()
}

// together runs scenarios at once, outside the limit for parallel tests, because they mostly wait.
type together struct{ sync.WaitGroup }

// run returns when play has called signedIn. So no session is idle while its program waits for a processor.
func (g *together) run(t *testing.T, name string, play func(t *testing.T, signedIn func())) {
	done := make(chan struct{})
	signedIn := sync.OnceFunc(func() { close(done) })
	g.Go(func() {
		defer signedIn()
		t.Run(name, func(t *testing.T) { play(t, signedIn) })
	})
	<-done
}
