// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeagent"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// nobody implements the interfaces of a proxy without any session.
type nobody struct{ proxy.Gate }

func (nobody) ByKey(session.Key) (session.Session, error) {
	return session.Session{}, session.ErrUnknownKey
}
func (nobody) ByAddr(netip.Addr) (session.Session, error) {
	return session.Session{}, session.ErrUnknownKey
}
func (nobody) Authorize(session.Session, string, netip.AddrPort) (string, error) {
	return "", errors.New("denied")
}
func (nobody) Refused(proxy.Refused) {}
func (nobody) Relayed(proxy.Relayed) {}

// logoutPath is the path of requests that end sessions.
const logoutPath = "/logout"

func newServer(handler http.HandlerFunc) *Server {
	return New(Config{Addr: &net.TCPAddr{}, Misdirected: func(string) bool { return false },
		Handler: handler, Log: slog.New(slog.DiscardHandler),
		Revokes: func(r *http.Request) bool { return r.URL.Path == logoutPath }})
}

// serve runs s behind a proxy, and returns its address.
func serve(t *testing.T, s *Server) string {
	t.Helper()
	cert := selfsigned.Certificate(t, "agent.test")
	p, err := proxy.New(proxy.Config{
		Gateway: []string{"127.0.0.1:0"}, Sessions: nobody{}, Policy: nobody{}, Gate: nobody{}, Observer: nobody{}, Clock: hostclock.Clock{},
		Limits: proxy.Limits{Handshake: 10 * time.Second, Unauthenticated: 1024, UnauthenticatedPerSource: 256},
		Agent:  &fakeagent.Agent{Cert: cert, API: s.Take},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = p.Run(ctx) })
	running.Go(func() { _ = s.Run(ctx) })
	t.Cleanup(func() {
		stop()
		running.Wait()
	})
	return p.Addrs()["127.0.0.1:0"].String()
}

// flood opens connections from many addresses, each of which leaves a request unfinished somewhere, until all are open or stop is
// closed. It returns them; the caller must close them.
func flood(addr string, conns int, source func(i int) net.IP, stop <-chan struct{}) (open []net.Conn) {
	const slowHeader, slowBody = "GET /v1/info HTTP/1.1\r\nHost: a\r\nX-Slow: ", "POST %s HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n{"
	unfinished := func(i int) string {
		switch i % 8 {
		case 1:
			return fmt.Sprintf(slowBody, logoutPath)
		case 2, 3:
			return fmt.Sprintf(slowBody, "/login")
		}
		return slowHeader
	}
	for i := range conns {
		select {
		case <-stop:
			return open
		default:
		}
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: source(i)}, Timeout: 5 * time.Second}
		c, err := d.Dial("tcp", addr)
		if err != nil {
			continue
		}
		open = append(open, c)
		if i%8 == 0 { // not even a handshake
			continue
		}
		_ = c.SetDeadline(time.Now().Add(5 * time.Second))
		conn := tls.Client(c, &tls.Config{InsecureSkipVerify: true})
		_, _ = io.WriteString(conn, unfinished(i)) // an error: it was pushed out
	}
	return open
}

// Although strangers take all slots for handshakes and requests again and again, each logout from a provider arrives, and users can
// sign in.
func TestStrangersCannotHoldUpRevocations(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	for name, source := range map[string]func(i int) net.IP{
		"16 addresses":        func(i int) net.IP { return net.IPv4(127, 0, 2, byte(i%16)) },
		"an address for each": func(i int) net.IP { return net.IPv4(127, 1, byte(i>>8), byte(i)) },
	} {
		t.Run(name, func(t *testing.T) { testRevocationsInFlood(t, source) })
	}
}

func testRevocationsInFlood(t *testing.T, source func(i int) net.IP) {
	addr := serve(t, newServer(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadAll(r.Body); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	}))
	stop := make(chan struct{})
	full := make(chan struct{}, 2)
	var strangers sync.WaitGroup
	for range 2 {
		strangers.Go(func() {
			first := flood(addr, 750, source, stop)
			full <- struct{}{}
			more := flood(addr, 750, source, stop)
			for _, c := range append(first, more...) {
				c.Close()
			}
		})
	}
	defer strangers.Wait()
	defer close(stop)
	<-full
	<-full
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	client := &http.Client{Transport: transport, Timeout: 10 * time.Second}
	for i := range 20 {
		path := logoutPath
		if i%4 == 0 {
			path = "/login"
		}
		res, err := client.Post(fmt.Sprintf("https://%s%s", addr, path), "application/x-www-form-urlencoded", strings.NewReader("logout_token=x"))
		if err != nil {
			t.Fatalf("request %d to %s: %v", i, path, err)
		}
		res.Body.Close()
		if res.StatusCode != http.StatusOK {
			t.Fatalf("request %d to %s: %s", i, path, res.Status)
		}
	}
}

// Requests of strangers can evict each other, but never a provider's logout, however long that takes.
func TestLogoutUnderWayKeepsItsPlace(t *testing.T) {
	const slots = 4
	begun, finish := make(chan struct{}), make(chan struct{})
	s := newServer(func(http.ResponseWriter, *http.Request) {
		close(begun)
		<-finish
	})
	s.listener.ordinary = quota.NewSlots[*tls.Conn](quota.Limits{Total: slots, PerSource: slots}, nil)
	addr := serve(t, s)
	answer := make(chan error, 1)
	go func() {
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
		res, err := client.Post("https://"+addr+logoutPath, "text/plain", nil)
		if err == nil {
			res.Body.Close()
		}
		answer <- err
	}()
	select {
	case <-begun:
	case err := <-answer:
		t.Fatal("the request did not arrive: ", err)
	}
	for i := range 3 * slots {
		d := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 3, byte(i))}}
		c, err := tls.DialWithDialer(d, "tcp", addr, &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	kit.Eventually(t, "strangers have all slots", func() bool { return s.listener.ordinary.Len() == slots })
	close(finish)
	if err := <-answer; err != nil {
		t.Errorf("the provider's logout was cut off: %v", err)
	}
}
