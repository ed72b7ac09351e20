// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// middleboxIdle is the idle timeout of the middleboxes. It leaves a busy machine time for a keep-alive.
const middleboxIdle = 4 * time.Second

// middleboxes start a middlebox, and return what a client needs in its environment to reach a site through it.
var middleboxes = map[string]func(t *testing.T, site *harness.Agent, idle time.Duration) string{
	"Squid": func(t *testing.T, _ *harness.Agent, idle time.Duration) string {
		return peers.StartSquid(t, harness.SiteAddress(t), idle)
	},
	"HAProxy": func(t *testing.T, site *harness.Agent, idle time.Duration) string {
		balancer := harness.SiteAddress(t)
		peers.StartHAProxy(t, balancer, site.Gateway, idle)
		return "HTTPS_PROXY=http://" + startDetour(t, balancer)
	},
}

// startDetour starts an HTTP proxy without timeouts that leads all connections to one address.
func startDetour(t *testing.T, target string) string {
	l := listen(t)
	go func() {
		_ = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // until the end of the test
			from, _, _ := http.NewResponseController(w).Hijack() // HTTP/1.1 allows it
			defer from.Close()
			to, err := net.Dial("tcp", target)
			if err != nil {
				return
			}

			fmt.Fprint(from, "HTTP/1.1 200 OK\r\n\r\n")
			go func() {
				_, _ = io.Copy(to, from)
				to.Close()
			}()
			_, _ = io.Copy(from, to)
		}))
	}()
	return l.Addr().String()
}

var portOfConnect = regexp.MustCompile(`127\.[\d.]+:\d+`)

// connectWith starts the command connect with a variable, and returns it with a connection to its port.
func (l *laptop) connectWith(env, service string) (*peers.Process, *net.TCPConn) {
	cmd := l.command(l.site.Program, "connect", service)
	cmd.Env = append(cmd.Env, env)
	p := l.start(cmd)
	kit.Eventually(l.t, "a local port", func() bool { return portOfConnect.MatchString(p.Output()) })
	return p, l.open(portOfConnect.FindString(p.Output()))
}

// connectPlainly connects to the echo service through the proxy in env, like a program that uses the session's files.
func (l *laptop) connectPlainly(env string) net.Conn {
	tcp := harness.Dial(l.t, strings.TrimPrefix(env, "HTTPS_PROXY=http://"))
	fmt.Fprintf(tcp, "CONNECT %s HTTP/1.1\r\n\r\n", l.site.Gateway)
	if res := kit.Must(http.ReadResponse(bufio.NewReader(tcp), nil))(l.t); res.StatusCode != http.StatusOK {
		l.t.Fatalf("the proxy responds with %s", res.Status)
	}
	return tls.Client(tcp, l.Credentials(l.t).TLS(l.t, "echo"))
}

// A plain connection is the control: it gets no keep-alives, so the middlebox cuts it.
func TestQuietTunnelsOutliveAMiddleboxsIdleTimeout(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	answer := make(chan struct{})
	app := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-answer:
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(app.Close)

	site := newSite(t, service("echo", peers.StartEcho(t))+
		service("app", app.Listener.Addr().String(), "protocol: http", "host: app.test"), "keep_alive: 1s")
	l := newLaptop(t, site, nil)

	tunnels := map[string]net.Conn{}
	requests := map[string]net.Conn{}
	var controls []net.Conn
	for name, start := range middleboxes {
		env := start(t, site, middleboxIdle)
		_, tunnels[name] = l.connectWith(env, "echo")
		probe.MustWork(t, tunnels[name])

		_, requests[name] = l.connectWith(env, "app")
		fmt.Fprint(requests[name], "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")

		control := l.connectPlainly(env)
		probe.MustWork(t, control)
		controls = append(controls, control)
	}
	unhindered := site.Connect(t, l.Credentials(t), "echo")

	for _, control := range controls {
		probe.MustEnd(t, control)
	}
	close(answer)

	for name := range middleboxes {
		if err := probe.Echo(tunnels[name]); err != nil {
			t.Errorf("through %s: %v", name, err)
		}

		if got, err := probe.ReadToEnd(t, requests[name]); !strings.HasPrefix(string(got), "HTTP/1.1 200") {
			t.Errorf("a slow request through %s: %q, %v", name, got, err)
		}
	}
	if err := probe.Echo(unhindered); err != nil {
		t.Errorf("a plain connection without a middlebox: %v", err)
	}
}

func TestKeepAlivesDoNotKeepASession(t *testing.T) {
	t.Parallel()
	site := newSite(t, service("echo", peers.StartEcho(t), "count_keepalives: true"),
		"keep_alive: 1s\nsessions: {idle_timeout: 1h}")
	env := middleboxes["Squid"](t, site, middleboxIdle)
	l := newLaptop(t, site, nil)
	p, conn := l.connectWith(env, "echo")
	probe.MustWork(t, conn)

	site.Reconfigure(t, "idle_timeout: 1h", fmt.Sprint("idle_timeout: ", 2*middleboxIdle))
	l.MustCurfew(t, "extend") // the session gets the short timeout

	probe.MustEnd(t, conn)
	kit.Eventually(t, "the reason", func() bool { return strings.Contains(p.Output(), endedAsIdle) })
}

func TestAQuietTunnelEndsAfterAPowerCutThatAMiddleboxHides(t *testing.T) {
	t.Parallel()
	site := newSite(t, service("echo", peers.StartEcho(t)), "keep_alive: 1s")
	line := netfault.NewLine(t, 0)
	env := middleboxes["Squid"](t, site, time.Hour)
	p, conn := newLaptop(t, site, line).connectWith(env, "echo")
	probe.MustWork(t, conn)

	resume := line.PowerCut(t, func() {
		kit.Check(t, p.Cmd.Process.Kill())
		<-p.Exited()
	})
	resume()
	kit.Eventually(t, "the end at the gateway", func() bool { return connectionsTo(t, site, "echo") == 0 })
}

// A keep-alive that is lost in a pause would hold up all payload until TCP repeats it, for up to two minutes.
func TestNoKeepAliveIsSentIntoAPause(t *testing.T) {
	t.Parallel()
	site := newSite(t, service("echo", peers.StartEcho(t)), "keep_alive: 4s")
	line := netfault.NewLine(t, 0)
	_, conn := newLaptop(t, site, line).connectWith("HTTPS_PROXY=", "echo")
	probe.MustWork(t, conn)

	unacknowledged := func(s *netlink.TCPInfo) bool { return s.Unacked > 0 }
	kit.Eventually(t, "the end of the echo", func() bool { return !anySocketTo(t, line, unacknowledged) })

	resume := line.Pause()
	kit.Eventually(t, "probes without an answer", func() bool {
		return anySocketTo(t, line, func(s *netlink.TCPInfo) bool { return s.Probes > 1 || unacknowledged(s) })
	})
	if anySocketTo(t, line, unacknowledged) {
		t.Error("the gateway has sent data into the pause")
	}

	resume()
	probe.MustWork(t, conn)
}

// With so short a keep_alive, the gateway has always heard the laptop lately, and sends a keep-alive into the pause.
func TestATunnelOutlivesALostKeepAlive(t *testing.T) {
	t.Parallel()
	site := newSite(t, service("echo", peers.StartEcho(t)), "keep_alive: 1s")
	line := netfault.NewLine(t, 0)
	_, conn := newLaptop(t, site, line).connectWith("HTTPS_PROXY=", "echo")
	probe.MustWork(t, conn)

	resume := line.Pause()
	kit.Eventually(t, "lost packets", func() bool {
		return anySocketTo(t, line, func(s *netlink.TCPInfo) bool { return s.Retransmits > 3 || s.Probes > 1 })
	})
	resume()
	probe.MustWork(t, conn)
}

// anySocketTo reports whether a condition holds for one of the site's sockets to the far end of a line.
func anySocketTo(t *testing.T, line *netfault.Line, is func(*netlink.TCPInfo) bool) bool {
	sockets := kit.Must(netlink.SocketDiagTCPInfo(unix.AF_INET))(t)

	for _, s := range sockets {
		if s.TCPInfo != nil && s.InetDiagMsg.ID.Destination.Equal(line.FarIP) && is(s.TCPInfo) {
			return true
		}
	}
	return false
}
