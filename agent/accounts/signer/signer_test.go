// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signer

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/authority"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// testServer has no socket, and a service for each protocol with that name.
func testServer(records *atomic.Int32) *Server {
	s, all := NewServer(ServerConfig{Record: func(api.AuditRecord) { records.Add(1) }}), Services{}
	for _, protocol := range []string{"postgres", "mysql", "ssh"} {
		all[protocol] = service{&config.Service{Protocol: protocol, Accounts: []config.Account{{Name: "a"}, {Name: "b"}},
			GatewayAddresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/28")}},
			must(authority.Parse(must(authority.Create())))}
	}
	s.inUse.Store(&configuration{services: all})
	return s
}

func request(service string, accounts ...string) []byte {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	return must((&Request{Service: service, Accounts: accounts, Key: &key.PublicKey,
		Name: "alice@example.com", Session: session.ID{1}}).encode())
}

func TestCertificatesSayWhoAndHowLong(t *testing.T) {
	s, holder := testServer(new(atomic.Int32)), "alice@example.com/"+session.ID{1}.Short()
	for service, want := range map[string]string{"postgres": "CN=b,OU=" + holder, "mysql": "CN=b"} {
		c := must(x509.ParseCertificate(must(s.sign(request(service, "b")))))
		if c.Subject.String() != want || c.NotAfter.Sub(c.NotBefore) != 7*time.Minute || time.Until(c.NotAfter) > 2*time.Minute {
			t.Errorf("%s: %v from %v to %v", service, c.Subject, c.NotBefore, c.NotAfter)
		}
	}
	c := must(ssh.ParsePublicKey(must(s.sign(request("ssh", "a", "b"))))).(*ssh.Certificate)
	if c.KeyId != holder || c.CriticalOptions["source-address"] != "10.0.0.0/28" || len(c.ValidPrincipals) != 2 {
		t.Errorf("%+v", c)
	}
	for after, valid := range map[time.Duration]bool{time.Minute: true, 2 * time.Minute: false} {
		checker := ssh.CertChecker{Clock: func() time.Time { return time.Now().Add(after) },
			SupportedCriticalOptions: []string{"source-address"}}
		if err := checker.CheckCert("b", c); (err == nil) != valid {
			t.Errorf("after %v: %v", after, err)
		}
	}
}

func TestCancelOutlastsItsAccountBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, login := testServer(new(atomic.Int32)), request("mysql", "a")
		cancel := slices.Concat(login[:1], []byte{1}, login[2:])
		if err := s.Use(nil); err != nil {
			t.Fatal(err)
		}
		_, loginErr := s.sign(login)
		_, cancelErr := s.sign(cancel)
		time.Sleep(cancelGrace)
		if _, lateErr := s.sign(cancel); loginErr == nil || cancelErr != nil || lateErr == nil {
			t.Errorf("a login: %v; a cancel: %v; later: %v", loginErr, cancelErr, lateErr)
		}
	})
}

func FuzzRequest(f *testing.F) {
	s := testServer(new(atomic.Int32))
	f.Add(request("ssh", "a", "b"))
	f.Add(request("postgres", "a"))
	f.Fuzz(func(t *testing.T, message []byte) {
		signed, err := s.sign(message)
		if err != nil {
			return
		}
		var accounts []string
		if c, err := x509.ParseCertificate(signed); err == nil {
			accounts = []string{c.Subject.CommonName}
		} else {
			accounts = must(ssh.ParsePublicKey(signed)).(*ssh.Certificate).ValidPrincipals
		}
		if len(accounts) == 0 || slices.ContainsFunc(accounts, func(name string) bool { return name != "a" && name != "b" }) {
			t.Errorf("a certificate for %q", accounts)
		}
	})
}

type setClock struct {
	session.Clock
	now session.Instant
}

func (c *setClock) Boot() session.Instant { return c.now }

// serveAnybody is Server.serve without its check of the peer. It leaves the first request without an answer.
func serveAnybody(t *testing.T, s *Server) (dir string) {
	dir = must(os.MkdirTemp("", "signer"))
	l := must(net.Listen("unixpacket", filepath.Join(dir, config.SignerSocket)))
	t.Cleanup(func() { l.Close(); os.RemoveAll(dir) })
	go func() {
		for first := true; ; first = false {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			message := make([]byte, maxMessage)
			if n, err := conn.Read(message); err == nil && !first {
				_, _ = conn.Write(append([]byte{answerSigned}, must(s.sign(message[:n]))...))
			}
			conn.Close()
		}
	}()
	return dir
}

func TestClientReusesACertificateBriefly(t *testing.T) {
	var signatures atomic.Int32
	clock := &setClock{}
	c := NewClient(serveAnybody(t, testServer(&signatures)), clock)
	check := func(when string, id byte, want int32) {
		t.Helper()
		var pool sync.WaitGroup
		for range 20 {
			pool.Go(func() {
				if _, err := c.Certificate(t.Context(), "postgres", "a", &session.Session{ID: session.ID{id}}); err != nil {
					t.Error(err)
				}
			})
		}
		pool.Wait()
		if n := signatures.Swap(0); n != want {
			t.Errorf("%s: %d signatures, want %d", when, n, want)
		}
	}
	check("at first", 1, 1)
	check("again", 1, 0)
	check("for another session", 2, 1)
	clock.now = clock.now.Add(reuse)
	check("later", 1, 1)
	c.Forget()
	check("after a reload", 1, 1)
}

// These requests cost nothing, because they come from no child. So even a slow computer would exceed the rate.
func TestRequestsHaveARate(t *testing.T) {
	const beyondBurst = 100

	dir := t.TempDir()
	s := NewServer(ServerConfig{RunDir: dir, UID: uint32(os.Getuid()), GID: uint32(os.Getgid())})
	defer s.Close()

	began := time.Now()
	if err := s.Use(Services{"db": {}}); err != nil {
		t.Fatal(err)
	}

	var last net.Conn
	for range requestsAtOnce + beyondBurst {
		last = must(net.Dial("unixpacket", SocketPath(dir)))
		defer last.Close()
	}
	probe.MustEnd(t, last)

	if took := time.Since(began); took < beyondBurst*time.Second/requestsPerSecond {
		t.Errorf("%d requests beyond the burst took only %v", beyondBurst, took)
	}
}
