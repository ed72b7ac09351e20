// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// heldUpload is more than a server's socket takes, and less than a connector's.
const heldUpload = 512 << 10

// uploadSite has one server that reads late, as the services web, webtls, raw and rawtls of the connector "a".
type uploadSite struct {
	*member
	listener *net.TCPListener
	tls      *tls.Config
}

func newUploadSite(t *testing.T, extra string) *uploadSite {
	issuer := httptest.NewTLSServer(nil)
	issuer.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	kit.Check(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.Certificate().Raw}), 0o644))

	l := kit.Must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	t.Cleanup(func() { l.Close() })

	at := l.Addr().String()
	withTLS := fmt.Sprintf("upstream_tls: {ca: %q}", ca)
	m := newMember(t, harness.Config{Extra: extra, Services: service("raw", at) + service("rawtls", at, withTLS) +
		service("web", at, "protocol: http, host: '{connector}.web.test'") +
		service("webtls", at, "protocol: http, host: '{connector}.webtls.test'", withTLS)})
	m.connect("a", allowing(at))
	return &uploadSite{m, l, &tls.Config{Certificates: issuer.TLS.Certificates}}
}

// upload is a way to leave bytes at the connector.
type upload struct {
	protocol   string // "http/1.1", "h2", "websocket" or "tcp"
	tls        bool   // to the server
	halfCloses bool   // the server, after its answer
}

var uploads = []upload{
	{protocol: "http/1.1"}, {protocol: "http/1.1", tls: true}, {protocol: "http/1.1", halfCloses: true},
	{protocol: "h2"}, {protocol: "h2", tls: true, halfCloses: true},
	{protocol: "websocket"},
	{protocol: "tcp"}, {protocol: "tcp", halfCloses: true}, {protocol: "tcp", tls: true, halfCloses: true},
}

// slowServer has not read an upload yet.
type slowServer struct {
	upload
	socket *net.TCPConn
	rest   io.Reader
}

// leave returns when the client has sent all of an upload, and has gone.
func (s *uploadSite) leave(user harness.Credentials, u upload) slowServer {
	sent := make(chan error, 1)
	go func() { sent <- s.send(user, u) }()

	kit.Check(s.t, s.listener.SetDeadline(time.Now().Add(kit.Patience)))
	socket := kit.Must(s.listener.AcceptTCP())(s.t)
	s.t.Cleanup(func() { socket.Close() })
	kit.Check(s.t, socket.SetDeadline(time.Now().Add(kit.Patience)))

	var stream interface {
		io.ReadWriter
		CloseWrite() error
	} = socket
	if u.tls {
		secured := tls.Server(socket, s.tls)
		kit.Check(s.t, secured.Handshake())
		stream = secured
	}

	rest := bufio.NewReader(stream)
	if u.protocol != "tcp" {
		kit.Must(http.ReadRequest(rest))(s.t)

		answer := "204 No Content"
		if u.protocol == "websocket" {
			answer = "101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket"
		}
		fmt.Fprintf(stream, "HTTP/1.1 %s\r\n\r\n", answer)
	}
	if u.halfCloses {
		kit.Check(s.t, errors.Join(stream.CloseWrite(), socket.CloseWrite()))
	}

	kit.Check(s.t, <-sent)
	return slowServer{u, socket, rest}
}

// send plays the client.
func (s *uploadSite) send(user harness.Credentials, u upload) error {
	suffix := ""
	if u.tls {
		suffix = "tls"
	}
	body := make([]byte, heldUpload)

	if u.protocol == "tcp" {
		conn, err := s.dial(user, "raw"+suffix+".a")
		if err != nil {
			return err
		}
		_, err = conn.Write(body)
		return errors.Join(err, conn.CloseWrite())
	}

	socket, err := net.Dial("tcp", s.Gateway)
	if err != nil {
		return err
	}
	defer socket.Close()

	host := "a.web" + suffix + ".test"
	browser := &http.Transport{TLSClientConfig: user.TLS(s.t, host), ForceAttemptHTTP2: u.protocol == "h2",
		DialContext: func(context.Context, string, string) (net.Conn, error) { return socket, nil }}

	request, _ := http.NewRequest("POST", "https://"+host, bytes.NewReader(body))
	if u.protocol == "websocket" {
		request, _ = http.NewRequest("GET", "https://"+host, nil)
		request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	}
	response, err := browser.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if websocket, ok := response.Body.(io.Writer); ok {
		_, err = websocket.Write(body)
	}
	return err
}

func (s *uploadSite) leaveAll(user harness.Credentials) (servers []slowServer) {
	for _, u := range uploads {
		servers = append(servers, s.leave(user, u))
	}
	return servers
}

func (s *uploadSite) connections() []api.ConnectionInfo {
	list := kit.Must(s.Control.Connections(s.t.Context(), control.ConnectionFilter{}))(s.t)
	return list
}

func (s *uploadSite) wantNoConnection() {
	s.t.Helper()
	harness.Eventually(s.t, "no connection", func() error {
		if left := s.connections(); len(left) > 0 {
			return fmt.Errorf("%+v", left)
		}
		return nil
	})
}

// wantDropped checks that the servers get a reset although they do not read, and that the uploads are incomplete.
func (s *uploadSite) wantDropped(servers []slowServer) {
	s.t.Helper()
	harness.Eventually(s.t, "the resets", func() (err error) {
		for _, server := range servers {
			if !tcpstate.Of(server.socket).Closed {
				err = errors.Join(err, fmt.Errorf("%+v: the connector still holds it", server.upload))
			}
		}
		return err
	})

	for _, server := range servers {
		kit.Check(s.t, server.socket.SetDeadline(time.Now().Add(kit.Patience)))
		if n, err := io.Copy(io.Discard, server.rest); n >= heldUpload || !errors.Is(err, syscall.ECONNRESET) {
			s.t.Errorf("%+v: the server has read %d bytes and the error %v", server.upload, n, err)
		}
	}
	s.wantNoConnection()
}

func TestAnEndDropsWhatAConnectorHolds(t *testing.T) {
	t.Parallel()
	s := newUploadSite(t, "")

	servers := s.leaveAll(s.alice)
	s.MustCurfew(t, "kill", "--subject", "alice")
	s.wantDropped(servers)

	_, bob := s.CreateSession(t, "bob", time.Hour)
	servers = s.leaveAll(bob)
	s.Upgrade(t)
	for _, c := range s.connections() {
		s.MustCurfew(t, "kill", "--connection", fmt.Sprint(c.ID))
	}
	s.wantDropped(servers)
}

func TestATimeoutDropsWhatAConnectorHolds(t *testing.T) {
	t.Parallel()
	s := newUploadSite(t, "")
	bob, expire := s.signInToExpire("bob")
	servers := s.leaveAll(bob)

	deadline := expire()
	for _, server := range servers {
		if tcpstate.Of(server.socket).Closed && time.Now().Before(deadline) {
			t.Errorf("%+v: it was dropped before the deadline", server.upload)
		}
	}
	s.wantDropped(servers)
}

func TestAnEndInUserSpaceDropsWhatAConnectorHolds(t *testing.T) {
	t.Parallel()
	s := newUploadSite(t, "enforcement: userspace\n")
	servers := s.leaveAll(s.alice)
	s.Curfew(t, "kill", "--subject", "alice")
	s.wantDropped(servers)
}

func TestAConnectorDeliversAnUploadWhoseClientHasGone(t *testing.T) {
	t.Parallel()
	s := newUploadSite(t, "")
	servers := s.leaveAll(s.alice)
	s.Upgrade(t)

	for _, server := range servers {
		kit.Check(t, server.socket.SetDeadline(time.Now().Add(kit.Patience)))
		if n, err := io.CopyN(io.Discard, server.rest, heldUpload); err != nil {
			t.Errorf("%+v: the server has read %d bytes and the error %v", server.upload, n, err)
		}
		server.socket.Close()
	}
	s.wantNoConnection()
}
