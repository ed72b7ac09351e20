// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// The agent connects to the upstream with a PROXY protocol header and then TLS with a client certificate. Only root can read the
// files; the proxy process runs as another user.
func TestUpstreamTLSBehindProxyHeader(t *testing.T) {
	t.Parallel()
	ca := selfsigned.NewAuthority(t)
	ca.Issue(t, "db.internal")
	ca.Issue(t, "agent")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	kit.Check(t, err)
	defer l.Close()
	type seen struct {
		header []byte
		client string
		err    error
	}
	got := make(chan seen, 1)
	pair, err := tls.LoadX509KeyPair(ca.File("db.internal.pem"), ca.File("db.internal.key"))
	kit.Check(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		fixed := make([]byte, 16)
		if _, err := io.ReadFull(conn, fixed); err != nil {
			got <- seen{err: err}
			return
		}
		rest := make([]byte, int(fixed[14])<<8|int(fixed[15]))
		_, err = io.ReadFull(conn, rest)
		server := tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: roots})
		if err == nil {
			err = server.Handshake()
		}
		s := seen{header: append(fixed, rest...), err: err}
		if err == nil {
			s.client = server.ConnectionState().PeerCertificates[0].Subject.CommonName
		}
		got <- s
		_, _ = io.Copy(server, server) // echoes until the client closes
	}()
	addr := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	a := harness.Start(t, harness.Config{Services: service("db", addr, l.Addr().String(), fmt.Sprintf(
		", proxy_protocol: true, upstream_tls: {ca: %q, certificate: %q, key: %q, server_name: db.internal}", ca.File("ca.pem"), ca.File("agent.pem"), ca.File("agent.key")))})
	s, creds := a.CreateSession(t, "alice", time.Hour)
	mustConnect(t, addr, creds)
	saw := <-got
	if saw.err != nil || saw.client != "agent" {
		t.Fatalf("the upstream saw client %q, %v", saw.client, saw.err)
	}
	if !bytes.HasPrefix(saw.header, []byte("\r\n\r\n\x00\r\nQUIT\n!\x11")) || !bytes.Contains(saw.header, []byte("alice")) || !bytes.Contains(saw.header, []byte(s.ID.String())) {
		t.Errorf("PROXY header %q", saw.header)
	}
}

func TestIPv6(t *testing.T) {
	t.Parallel()
	e := startEcho(t)
	addr := fmt.Sprintf("[::1]:%d", peers.FreePort(t))
	a := harness.Start(t, harness.Config{Services: service("echo", addr, e.addr, "")})
	_, creds := a.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, addr, creds)
	if k, res := a.KillJSON(t, "--all"); res.Code != 0 || k.Destroyed+k.Gone != 1 {
		t.Fatalf("%+v %+v", k, res)
	}
	mustAbort(t, conn)
}

// Some programs support neither TLS nor curfew connect. If the operator allows it, the plain listener accepts the source address of a
// signed-in user until the session ends. The log shows each use.
func TestBoundAddress(t *testing.T) {
	t.Parallel()
	e := startEcho(t)
	plain := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	provider := oidc.Start(t, oidc.Options{
		Clients: []oidc.Client{oidc.WebClient("curfew", "secret-of-the-test", "https://"+gateway+"/callback/idp")},
		Users:   map[string]oidc.Claims{"alice": {"sub": "alice"}},
	})
	secret := kit.TempFile(t, "secret", "secret-of-the-test")
	config := harness.Config{
		Gateway:  gateway,
		Services: fmt.Sprintf("  - {name: echo, plain_listen: [%q], upstream: %q, allow: 'true'}\n", plain, e.addr),
		Extra:    fmt.Sprintf("bind_address: {enabled: true}\nproviders:\n  - {name: idp, issuer: %q, client_id: curfew, client_secret_file: %q}\n", provider.Issuer, secret),
	}
	a := harness.Start(t, config)
	u := newUser(t, a, "alice")
	if err := dialPlain(t, plain); !probe.IsEnd(t, err) {
		t.Fatal("the plain listener accepted an unknown source address")
	}
	s := u.login(t, "--bind-address")
	conn := kit.Must(net.Dial("tcp", plain))(t)
	defer conn.Close()
	if err := probe.Echo(conn); err != nil {
		t.Fatalf("the plain listener refused the bound source address: %v\n%s", err, a.Log())
	}
	kit.Eventually(t, "the log line about the bound address", func() bool {
		return strings.Contains(a.Log(), `admitted_by="source address"`)
	})
	if k, res := a.KillJSON(t, s.ID.String()); res.Code != 0 || k.Destroyed+k.Gone != 1 {
		t.Fatalf("%+v %+v", k, res)
	}
	mustAbort(t, conn)
	if err := dialPlain(t, plain); !probe.IsEnd(t, err) {
		t.Fatal("the plain listener accepted the source address after the kill")
	}
}

func dialPlain(t *testing.T, addr string) error {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	return probe.Echo(conn)
}

// The proxy delivers 512 KiB in pieces of odd sizes unchanged, in both directions at once and with a half-close.
func TestPayloadIsIntact(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, "")
	_, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	sent := make([]byte, 512<<10)
	_, _ = rand.Read(sent) // never fails
	go func() {
		for rest := sent; len(rest) > 0; {
			n := min(len(rest), 1+len(rest)%7919)
			if _, err := conn.Write(rest[:n]); err != nil {
				return
			}
			rest = rest[n:]
		}
		_ = conn.CloseWrite() // the comparison below finds errors
	}()
	got, err := io.ReadAll(bufio.NewReader(conn))
	if err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("%d of %d bytes came back, %v", len(got), len(sent), err)
	}
}

// After connections of all kinds, no entry stays in the kernel's maps and no descriptor in the proxy process.
func TestNothingLeaks(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	_, creds := r.CreateSession(t, "alice", time.Hour)
	mustConnect(t, r.addr, creds).Close()
	descriptors := func() int {
		list := kit.Must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", r.ProxyPID(t))))(t)
		return len(list)
	}
	harness.Eventually(t, "the first connection to be gone", func() error { return connections(t, r, 0) })
	before := descriptors()
	for i := range 50 {
		conn := mustConnect(t, r.addr, creds)
		if i%2 == 0 {
			_ = conn.NetConn().(*net.TCPConn).SetLinger(0) // closes with a reset
		}
		conn.Close()
		for _, garbage := range []string{"GET / HTTP/1.0\r\n\r\n", "\x16\x03\x01\x02\x00\x01", "\x00", ""} {
			c := kit.Must(net.Dial("tcp", r.addr))(t)
			_, _ = c.Write([]byte(garbage)) // the agent may have closed the connection
			c.Close()
		}
	}
	harness.Eventually(t, "everything to be gone", func() error {
		if err := connections(t, r, 0); err != nil {
			return err
		}
		if now := descriptors(); now > before {
			return fmt.Errorf("%d descriptors, %d before", now, before)
		}
		return nil
	})
}

// connections returns an error unless the kernel's maps have this number of sockets.
func connections(t *testing.T, r *rig, want int) error {
	t.Helper()
	pinned := kit.Must(bpf.OpenPinned(r.Name))(t)
	defer pinned.Close()
	sessions := kit.Must(pinned.Sessions())(t)
	have := 0
	for _, s := range sessions {
		have += s.Sockets
	}
	if have != want {
		return fmt.Errorf("%d sockets in the kernel's maps, want %d", have, want)
	}
	return nil
}
