// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// middleboxIdle is the idle timeout of the middleboxes. It leaves a busy machine time for a keep-alive.
const middleboxIdle = 4 * time.Second

// quietUpstreams answer only after release is called.
type quietUpstreams struct {
	late, app string // an echo; a web application
	waiting   *atomic.Int32
	release   func()
}

func startQuietUpstreams(t *testing.T) quietUpstreams {
	answer := make(chan struct{})
	waiting := new(atomic.Int32)
	wait := func() {
		waiting.Add(1)
		select {
		case <-answer:
		case <-t.Context().Done():
		}
	}

	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { wait() }))
	t.Cleanup(app.Close)

	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	peers.Serve(t, l, func(c net.Conn) {
		wait()
		peers.Echo(c)
	})
	return quietUpstreams{l.Addr().String(), app.Listener.Addr().String(), waiting, func() { close(answer) }}
}

// dialledSockets returns the cookies of the open sockets that the connectors' host has to the middleboxes.
func (s *remoteSite) dialledSockets(upstream string) map[[2]uint32]bool {
	var sockets []*netlink.Socket
	kit.Check(s.t, s.connectorLine.Far.Do(func() (err error) {
		sockets, err = netlink.SocketDiagTCP(unix.AF_INET)
		return err
	}))

	open := map[[2]uint32]bool{}
	for _, socket := range sockets {
		peer := fmt.Sprint(socket.ID.Destination, ":", socket.ID.DestinationPort)
		if socket.State == netlink.TCP_ESTABLISHED && peer != upstream {
			open[socket.ID.Cookie] = true
		}
	}
	return open
}

// A user's plain connection through the balancer is the control: it gets no keep-alives, so the balancer cuts it.
func TestQuietConnectionsAndSparesOutliveAMiddleboxsIdleTimeout(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := newRemoteSite(t, middleboxIdle)
	allow := s.connectors["balanced"].Allow

	open := map[string]net.Conn{}
	for name := range s.connectors {
		open[name] = s.open("echo." + name)
	}

	var before map[[2]uint32]bool
	want := len(s.connectors) * (1 + dialout.Spares)
	kit.Eventually(t, "all spares", func() bool {
		before = s.dialledSockets(allow[0])
		return len(before) >= want
	})

	// The control has a connector of its own, because it uses up a spare.
	s.connect("control", harness.Connector{Allow: allow, Host: s.connectorLine.Far})
	balancer := strings.TrimPrefix(s.config.URL, "https://")
	began := time.Now()
	control := tls.Client(harness.Dial(t, balancer), s.alice.TLS(t, "echo.control", "curfew"))
	probe.MustWork(t, control)
	probe.MustEnd(t, control)
	if took := time.Since(began); took < middleboxIdle/2 {
		t.Fatalf("the control was cut after %v", took)
	}

	for name, conn := range open {
		if err := probe.Echo(conn); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	after := s.dialledSockets(allow[0])
	maps.DeleteFunc(after, func(cookie [2]uint32, _ bool) bool { return !before[cookie] })
	if len(after) < want {
		t.Errorf("only %d of %d sockets are left", len(after), len(before))
	}
}

func TestAnOldProcessKeepsQuietConnectionsOpen(t *testing.T) {
	t.Parallel()
	up := peers.StartEcho(t)
	quiet := startQuietUpstreams(t)
	m := newMember(t, harness.Config{Extra: "keep_alive: 1s\n",
		Services: service("echo", up) + service("late", quiet.late) +
			service("app", quiet.app, "protocol: http", "host: 'app-{connector}.test'")})
	squid := harness.SiteAddress(t)
	proxy := peers.StartSquid(t, squid, middleboxIdle)
	m.connect("a", harness.Connector{Allow: []string{up, quiet.late, quiet.app}, Env: []string{proxy}})

	halfClosed := kit.Must(m.dial(m.alice, "late.a"))(t)
	fmt.Fprint(halfClosed, "request")
	kit.Check(t, halfClosed.CloseWrite())

	request := kit.Must(m.dial(m.alice, "app-a.test"))(t)
	fmt.Fprint(request, "GET / HTTP/1.1\r\nHost: app-a.test\r\nConnection: close\r\n\r\n")

	open := m.open("echo.a")
	kit.Eventually(t, "both requests", func() bool { return quiet.waiting.Load() == 2 })
	m.Upgrade(t)

	control := kit.Must(net.Dial("tcp", squid))(t)
	defer control.Close()
	kit.Check(t, control.SetDeadline(time.Now().Add(kit.Patience)))
	fmt.Fprintf(control, "CONNECT %s HTTP/1.1\r\n\r\n", up)
	if got, err := probe.ReadToEnd(t, control); err != nil || !strings.HasPrefix(string(got), "HTTP/1.1 200") {
		t.Fatalf("the middlebox has not cut the control: %q, %v", got, err)
	}
	quiet.release()

	probe.MustWork(t, open)
	if got, err := probe.ReadToEnd(t, halfClosed); err != nil || string(got) != "request" {
		t.Errorf("after a half-close: %q, %v", got, err)
	}
	if got, err := probe.ReadToEnd(t, request); !strings.HasPrefix(string(got), "HTTP/1.1 200") {
		t.Errorf("a slow request: %q, %v", got, err)
	}
}

func TestAQuietConnectionEndsAfterAPowerCutOfItsConnector(t *testing.T) {
	t.Parallel()
	s := newRemoteSite(t, time.Hour)
	open := []net.Conn{s.open("echo.balanced"), s.open("echo.proxied")}

	resume := s.connectorLine.PowerCut(t, func() {
		for _, c := range s.connectors {
			stop(t, c)
		}
	})
	resume()

	for _, conn := range open {
		probe.MustEnd(t, conn)
	}
}
