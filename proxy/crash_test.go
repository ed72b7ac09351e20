// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/web"
	"github.com/curfew-proxy/curfew/test/kit"
)

// crashEnv has a crashSetup, as JSON.
const crashEnv = "CURFEW_TEST_CRASH"

// crashSetup describes a proxy in a process of its own.
type crashSetup struct {
	Key                     session.Key // has a session
	Upstream                string
	Plain, UpstreamTLS, Web bool
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serve runs the proxy, prints its address, and returns if the parent process ends.
func (s crashSetup) serve(t *testing.T) {
	r := newRig(t, func(r *rig, c *Config) {
		r.sess.Until = r.Boot().Add(time.Hour)
		r.byKey[s.Key] = r.sess
		r.byAddr[netip.MustParseAddr("127.0.0.1")] = r.sess

		service := Service{Name: "db", TLS12: true, Upstream: Upstream{Address: s.Upstream}}
		if s.Plain {
			service.ListenPlain = []string{"127.0.0.1:0"}
		} else {
			service.Listen = []string{"127.0.0.1:0"}
		}
		if s.UpstreamTLS {
			service.Upstream.TLS = r.tlsConfig()
		}
		if s.Web {
			c.Pages = fakePages{}
			service.Protocol = ProtocolHTTP
			service.Application = web.Application{Agent: fakeApp{}, Host: "app.test"}
		}
		c.Services = []Service{service}
	})

	for _, addr := range r.proxy.Addrs() {
		fmt.Println(addr)
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// start starts the process. accept returns the server's end of a connection, and crash kills the process.
func (s crashSetup) start(t *testing.T) (addr string, accept func() *net.TCPConn, crash func()) {
	l := listenTCP(t, "127.0.0.1:0")
	t.Cleanup(func() { l.Close() })
	s.Upstream = l.Addr().String()
	setup, err := json.Marshal(s)
	noError(t, err)

	cmd := exec.Command("/proc/self/exe", "-test.short", "-test.run=^TestCrashResetsBothEnds$")
	cmd.Env = append(os.Environ(), crashEnv+"="+string(setup))
	_, err = cmd.StdinPipe()
	noError(t, err)
	out, err := cmd.StdoutPipe()
	noError(t, err)
	noError(t, cmd.Start())

	crash = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(crash)
	_, err = fmt.Fscanln(out, &addr)
	noError(t, err)

	accept = func() *net.TCPConn {
		noError(t, l.SetDeadline(time.Now().Add(patience)))
		tcp, err := l.AcceptTCP()
		noError(t, err)
		t.Cleanup(func() { tcp.Close() })
		noError(t, tcp.SetDeadline(time.Now().Add(patience)))
		return tcp
	}
	return addr, accept, crash
}

// wantResets relays a byte each way, and then checks how a crash looks. No byte is left unread, because that alone
// would cause a reset.
func wantResets(t *testing.T, client, server halfCloser, crash func()) {
	t.Helper()

	for _, ends := range [][2]halfCloser{{server, client}, {client, server}} {
		_, err := ends[0].Write([]byte{0})
		noError(t, err)
		_, err = io.ReadFull(ends[1], make([]byte, 1))
		noError(t, err)
	}

	crash()
	for name, end := range map[string]halfCloser{"client": client, "server": server} {
		if _, how := readToEnd(end); how != aborted {
			t.Errorf("the stream to the %s is %s, want a reset", name, how)
		}
	}
}

// requestAsAlice sends the head of a request to the application app.test.
func requestAsAlice(t *testing.T, addr, headers string) *tls.Conn {
	client, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, ServerName: "app.test"})
	noError(t, err)
	t.Cleanup(func() { client.Close() })
	noError(t, client.SetDeadline(time.Now().Add(patience)))

	_, err = io.WriteString(client, "GET / HTTP/1.1\r\nHost: app.test\r\nCookie: key=alice\r\n"+headers+"\r\n")
	noError(t, err)
	return client
}

func TestCrashResetsBothEnds(t *testing.T) {
	if text := os.Getenv(crashEnv); text != "" {
		var setup crashSetup
		noError(t, json.Unmarshal([]byte(text), &setup))
		setup.serve(t)
		return
	}

	for _, w := range ways {
		t.Run(w.name, func(t *testing.T) {
			cert := newCert(t, "both ends")
			setup := crashSetup{Key: session.KeyOf(cert.Leaf), Plain: w.max == 0, UpstreamTLS: w.upstream}
			addr, accept, crash := setup.start(t)

			client := w.open(&rig{t: t, client: cert, addrs: map[string]string{"db": addr}})
			var server halfCloser = accept()
			if w.upstream {
				server = tls.Server(server, &tls.Config{Certificates: []tls.Certificate{cert}, MaxVersion: w.upMax})
			}
			wantResets(t, client, server, crash)
		})
	}

	t.Run("websocket", func(t *testing.T) {
		const upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
		addr, accept, crash := crashSetup{Key: keyOfName("alice"), Web: true}.start(t)
		client := requestAsAlice(t, addr, upgrade)

		server := accept()
		_, err := http.ReadRequest(bufio.NewReader(server))
		noError(t, err)
		_, err = io.WriteString(server, "HTTP/1.1 101 Switching Protocols\r\n"+upgrade+"\r\n")
		noError(t, err)
		_, err = http.ReadResponse(bufio.NewReader(client), nil)
		noError(t, err)

		wantResets(t, client, server, crash)
	})
}

// In this test, the proxy closes a socket that still has data for a peer that has not begun to read.
func TestNormalCloseDeliversQueuedData(t *testing.T) {
	const size = 256 << 10 // more than the peer's socket takes, and less than the proxy's

	send := func(c halfCloser) {
		_, _ = c.Write(make([]byte, size))
		_ = c.CloseWrite()
		_, _ = readToEnd(c)
	}
	awaitClose := func(t *testing.T, r *rig) {
		kit.Eventually(t, "the proxy closes its sockets", func() bool {
			_, _, released := r.events()
			return len(released) > 0
		})
	}
	receive := func(t *testing.T, r *rig, c halfCloser) {
		noError(t, c.CloseWrite())
		awaitClose(t, r)
		if n, how := readToEnd(c); n != size || how != complete {
			t.Errorf("%d of %d bytes came, and the stream is %s", n, size, how)
		}
	}

	for _, w := range ways {
		t.Run(w.name+" download", func(t *testing.T) {
			r := w.rig(t, send)
			receive(t, r, w.open(r))
		})
		t.Run(w.name+" upload", func(t *testing.T) {
			servers := make(chan halfCloser, 1)
			r := w.rig(t, func(c halfCloser) {
				servers <- c
				<-t.Context().Done()
			})
			go send(w.open(r)) // ends with the connection
			receive(t, r, <-servers)
		})
	}

	t.Run("web", func(t *testing.T) {
		r, _ := webRig(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, size)) })
		client := requestAsAlice(t, r.addrs["app"], "Connection: close\r\n")
		awaitClose(t, r)
		if n, how := readToEnd(client); n < size || how != complete {
			t.Errorf("%d of %d bytes came, and the stream is %s", n, size, how)
		}
	})
}
