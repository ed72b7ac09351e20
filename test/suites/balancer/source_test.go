// SPDX-License-Identifier: Apache-2.0

package balancer

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestPolicyAndListsSeeTheClient(t *testing.T) {
	t.Parallel()
	a, addr := startEcho(t, trust)
	for _, options := range []string{"send-proxy", "send-proxy-v2", "send-proxy-v2 proxy-v2-options crc32c,unique-id"} {
		lb := front(t, addr, options)
		for from, to := range map[string]string{officeIP: lb, "::1": strings.Replace(lb, "127.0.0.1", "[::1]", 1)} {
			s, creds := a.CreateSession(t, "alice", time.Hour)
			client := mustConnect(t, from, to, creds).LocalAddr().String()
			list, err := a.Control.Connections(t.Context(), control.ConnectionFilter{Session: s.ID.String()})
			if err != nil || len(list) != 1 || list[0].Source.String() != client ||
				list[0].Client.Tuple.Remote.Addr().String() != balancerIP {
				t.Errorf("%s from %s: %+v, %v", options, client, list, err)
			}
			harness.WaitText(t, client, trail(t, a))
			if _, err := connect(t, outsideIP, lb, creds); !probe.IsEnd(t, err) {
				t.Errorf("%s: a client outside of the office gets in", options)
			}
		}
	}
}

func TestEndsReachTheSocketOfTheBalancer(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *harness.Agent, string){
		"kill": func(t *testing.T, a *harness.Agent, _ string) {
			if k, r := a.KillJSON(t, "--subject", "alice"); !k.Verified || k.Destroyed != 1 {
				t.Errorf("%+v", r)
			}
		},
		"local kill with a stopped proxy": func(t *testing.T, a *harness.Agent, addr string) {
			harness.Signal(t, a.ProxyPID(t), syscall.SIGSTOP)
			a.MustCurfew(t, "kill", "--local", "--run", a.RunDir(), "--subject", "alice")

			// Do not wait: the replacement of the stopped process would end the connection, too.
			left, err := exec.Command("ss", "-Htn", "state", "established", "src", addr).Output()
			if err != nil || len(left) > 0 {
				t.Errorf("sockets after the kill: %s, %v", left, err)
			}
		},
		"crash": func(t *testing.T, a *harness.Agent, _ string) { harness.Signal(t, a.ProxyPID(t), syscall.SIGKILL) },
	} {
		t.Run(name, func(t *testing.T) {
			a, addr := startEcho(t, trust)
			_, creds := a.CreateSession(t, "alice", time.Hour)
			c := mustConnect(t, officeIP, front(t, addr, "send-proxy-v2"), creds)
			end(t, a, addr)
			probe.MustEnd(t, c)
		})
	}
}

func TestHeadersOfOthersAreRefusedUntilAReload(t *testing.T) {
	t.Parallel()
	addr, metrics := freeAddr(t), freeAddr(t)
	c := harness.Config{Extra: "metrics: " + metrics + "\n", Services: service("echo", addr, peers.StartEcho(t), office)}
	a := harness.Start(t, c)
	_, creds := a.CreateSession(t, "alice", time.Hour)
	var lbs []string
	for _, to := range []string{addr, a.Gateway} {
		lbs = append(lbs, front(t, to, "send-proxy"), front(t, to, "send-proxy-v2"))
	}
	for _, lb := range lbs {
		if _, err := connect(t, officeIP, lb, creds); !probe.IsEnd(t, err) {
			t.Error("the header of a stranger counts")
		}
	}
	toMetrics := front(t, metrics, "send-proxy-v2")
	refused := dial(t, officeIP, toMetrics)
	fmt.Fprint(refused, "GET /readyz HTTP/1.0\r\n\r\n")
	if got, _ := probe.ReadToEnd(t, refused); strings.Contains(string(got), "200 OK") {
		t.Errorf("metrics: %s", got)
	}
	harness.WaitText(t, "5 lines", func() string { return fmt.Sprint(strings.Count(a.Log(), "isn't in trusted_proxies"), " lines") })

	c.Extra += trust
	a.Configure(t, c)
	a.Reload(t)
	for _, lb := range lbs {
		mustConnect(t, officeIP, lb, creds)
	}
	mustConnect(t, officeIP, addr, creds) // past the balancer
	if got := get(t, officeIP, toMetrics, "http://x/readyz", nil); got != "200 ready" {
		t.Errorf("metrics: %s", got)
	}
}

func TestWebAndAPISeeTheClient(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.URL.Path, " for ", r.Header.Get("X-Forwarded-For"))
	}))
	t.Cleanup(app.Close)
	a := harness.Start(t, harness.Config{Extra: trust + "admins: [{allow: 'true', roles: [view]}]",
		Services: service("wiki", freeAddr(t), app.Listener.Addr().String(), "protocol: http, host: wiki.test, "+office)})
	_, creds := a.CreateSession(t, "alice", time.Hour)
	lb, silent := front(t, a.Gateway, "send-proxy-v2"), front(t, a.Gateway, "")
	for _, alpn := range []string{"http/1.1", "h2"} {
		wiki, api := creds.TLS(t, "wiki.test", alpn, "http/1.1"), creds.TLS(t, "localhost", alpn, "http/1.1")
		for _, tc := range []struct {
			from, to, url string
			config        *tls.Config
			want          string
		}{
			{officeIP, lb, "https://wiki.test/readyz", wiki, "200 /readyz for " + officeIP},
			{outsideIP, lb, "https://wiki.test/", wiki, "403"},
			{officeIP, lb, "https://localhost/admin/v1/me", api, `"source":"` + officeIP},
			{officeIP, lb, "https://wiki.test/readyz", api, "421"},
			{officeIP, lb, "http://wiki.test/readyz", nil, "308"},
			{officeIP, lb, "https://wiki.test/readyz", nil, "200 ready"},
			{officeIP, silent, "https://wiki.test/readyz", wiki, "403 curfew: the load balancer"},
			{officeIP, silent, "https://localhost/admin/v1/me", api, "403 curfew: the load balancer"},
		} {
			got := get(t, tc.from, tc.to, tc.url, tc.config)
			if !strings.Contains(strings.ReplaceAll(got, `": "`, `":"`), tc.want) {
				t.Errorf("%s, %s from %s: %.200s; want %s", alpn, tc.url, tc.from, got, tc.want)
			}
		}
	}
	harness.WaitText(t, "reason=no-proxy-header", a.Log)
}

// The upstream speaks first, so the client sends nothing behind the header.
func TestBoundAddressAndOutgoingHeader(t *testing.T) {
	t.Parallel()
	up := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	peers.Serve(t, up, func(c net.Conn) {
		if h, err := proxyproto.Read(bufio.NewReader(c)); err == nil {
			fmt.Fprint(c, h.SourceAddr, " ", h.DestinationAddr) // the client compares it
		}
	})
	plain := freeAddr(t)
	a := harness.Start(t, harness.Config{Extra: trust + "bind_address: {enabled: true}", Services: service("echo",
		freeAddr(t), up.Addr().String(), "plain_listen: ['"+plain+"'], proxy_protocol: true, allow: 'true'")})
	a.CreateSession(t, "alice", time.Hour, "--bind-address", officeIP)
	lb := front(t, plain, "send-proxy")
	c := dial(t, officeIP, lb)
	if got, _ := probe.ReadToEnd(t, c); string(got) != c.LocalAddr().String()+" "+lb {
		t.Errorf("the upstream sees %q", got)
	}
	if got, _ := probe.ReadToEnd(t, dial(t, outsideIP, lb)); len(got) > 0 {
		t.Errorf("another client of the balancer reads %q", got)
	}
	harness.WaitText(t, "reason=address-not-bound", a.Log)
}

func TestDatabasesStartTheirOwnTLS(t *testing.T) {
	t.Parallel()
	const rule = `allow: 'cidr("127.0.0.1/32").containsIP(source)'`
	pg, my := freeAddr(t), freeAddr(t)
	a := harness.Start(t, harness.Config{Extra: trust,
		Services: service("pg", pg, peers.Postgres(t), "protocol: postgres, "+rule) +
			service("my", my, peers.MariaDB(t), "protocol: mysql, "+rule)})
	_, creds := a.CreateSession(t, "alice", time.Hour)
	port := func(to string) string { return strings.TrimPrefix(front(t, to, "send-proxy-v2"), "127.0.0.1:") }
	psql := func(to string) []string {
		return []string{"psql", "-Atc", "select 6*7", fmt.Sprintf("host=pg hostaddr=127.0.0.1 port=%s user=postgres "+
			"sslmode=require sslcert=%s sslkey=%s", port(to), creds.Cert, creds.Key)}
	}
	for _, args := range [][]string{psql(pg), psql(a.Gateway), {"mariadb", "--no-defaults", "-h127.0.0.1", "-P" + port(my),
		"-u" + peers.Alice.User, "-p" + peers.Alice.Password, "--ssl-cert=" + creds.Cert, "--ssl-key=" + creds.Key,
		"--skip-ssl-verify-server-cert", "-Ne", "select 6*7"}} {
		out, err := a.NewLaptop(t).Exec(t, peers.Find(t, args[0]), args[1:]...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "42") {
			t.Errorf("%v: %s, %v", args, out, err)
		}
	}
}
