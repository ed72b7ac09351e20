// SPDX-License-Identifier: Apache-2.0

// Package balancer tests the real agent behind a real HAProxy.
package balancer

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestMain(m *testing.M) { harness.Main(m) }

// The hosts are addresses of loopback.
const (
	balancerIP = "127.0.0.2"
	officeIP   = "127.0.0.9"
	outsideIP  = "127.0.0.10"

	trust  = "trusted_proxies: [" + balancerIP + "]\n"
	office = `allow: 'cidr("` + officeIP + `/32").containsIP(source) || cidr("::1/128").containsIP(source)'`
)

func freeAddr(t *testing.T) string { return fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t)) }

// service returns one line of the list of services.
func service(name, listen, upstream, more string) string {
	return fmt.Sprintf("  - {name: %s, listen: ['%s'], upstream: '%s', %s}\n", name, listen, upstream, more)
}

// startEcho starts an agent with one service for the office, and returns the address of that.
func startEcho(t *testing.T, extra string) (*harness.Agent, string) {
	addr := freeAddr(t)
	return harness.Start(t, harness.Config{Extra: extra, Services: service("echo", addr, peers.StartEcho(t), office)}), addr
}

// haproxy runs HAProxy with these sections, and waits until it listens.
func haproxy(t *testing.T, sections string) (statsURL string) {
	t.Helper()
	stats, file := freeAddr(t), filepath.Join(t.TempDir(), "haproxy.cfg")
	config := "global\n maxconn 200\n nbthread 1\n max-spread-checks 500ms\ndefaults\n mode tcp\n source " + balancerIP +
		"\n timeout connect 30s\n timeout check 30s\n timeout client 1h\n timeout server 1h\n" + sections +
		"listen stats\n mode http\n bind " + stats + "\n stats uri /\n"
	kit.WriteFile(t, file, config)
	peers.Start(t, exec.Command(peers.Find(t, "haproxy", "/usr/sbin/haproxy"), "-db", "-f", file)).WaitDial(t, stats)
	return "http://" + stats + "/;csv"
}

// front starts an HAProxy for one address, and returns its own. It also listens on ::1, with the same port.
func front(t *testing.T, to, options string) string {
	t.Helper()
	port := peers.FreePort(t)
	haproxy(t, fmt.Sprintf("listen in\n bind 127.0.0.1:%d,[::1]:%[1]d\n unique-id-format %%ci:%%cp\n server s %s %s\n",
		port, to, options))
	return fmt.Sprintf("127.0.0.1:%d", port)
}

func dial(t *testing.T, from, to string) net.Conn {
	t.Helper()
	c := kit.Must(tryDial(t, from, to))(t)
	return c
}

func tryDial(t *testing.T, from, to string) (net.Conn, error) {
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", to)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { c.Close() })
	return c, c.SetDeadline(time.Now().Add(harness.Timeout))
}

func connect(t *testing.T, from, to string, creds harness.Credentials) (net.Conn, error) {
	t.Helper()
	c := tls.Client(dial(t, from, to), creds.TLS(t, "echo"))
	return c, probe.Echo(c)
}

func mustConnect(t *testing.T, from, to string, creds harness.Credentials) net.Conn {
	t.Helper()
	c, err := connect(t, from, to, creds)
	if err != nil {
		t.Fatalf("from %s to %s: %v", from, to, err)
	}
	return c
}

// get sends a request for a URL from one address to another, and returns "STATUS BODY" or the error. With a nil
// config, it sends no server name.
func get(t *testing.T, from, to, url string, config *tls.Config) string {
	t.Helper()
	if config == nil {
		config = &tls.Config{InsecureSkipVerify: true}
	}
	tcp, err := tryDial(t, from, to)
	if err != nil {
		return err.Error()
	}
	transport := &http.Transport{ForceAttemptHTTP2: true, DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return tcp, nil },
		DialTLSContext: func(context.Context, string, string) (net.Conn, error) {
			c := tls.Client(tcp, config)
			return c, c.Handshake()
		}}
	req := kit.Must(http.NewRequest(http.MethodGet, url, nil))(t)
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // a part fails the comparison
	return strings.TrimSpace(fmt.Sprint(resp.StatusCode, " ", string(body)))
}

func trail(t *testing.T, a *harness.Agent) func() string {
	return func() string { return a.MustCurfew(t, "audit", "-o", "json").Stdout }
}
