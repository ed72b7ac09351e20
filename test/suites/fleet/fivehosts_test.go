// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func TestOnePasswordAndOneKillForFiveHosts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 5)
	var shells []*peers.SSH
	add := func(more func() string) *harness.Node {
		return f.add(t, "", func() string {
			shells = append(shells, peers.OpenSSH(t))
			return local("ssh", "ssh", shells[len(shells)-1].Addr) + more()
		})
	}
	nothing := func() string { return "" }
	gateway := add(nothing)
	db := add(func() string { return local("db", "postgres", peers.Postgres(t)) })
	cache := add(func() string { return local("cache", "redis", peers.Redis(t)) })
	add(func() string {
		wiki := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "the wiki") }))
		t.Cleanup(wiki.Close)
		return sso.WebService("wiki", wiki.Listener.Addr().String(), "")
	})
	f.signIn(t, gateway, nil)
	config := kit.TempFile(t, "config", f.says(t, "Host ssh.*", "ssh-config").Stdout)
	for _, other := range []string{"ssh.example.test", "ssh.a'b"} {
		r := f.alice.Run(t, f.alice.Exec(t, "ssh", "-F", config, "-G", other))
		if strings.Contains(r.Stdout, "curfew connect") {
			t.Errorf("the configuration captures %s", other)
		}
	}
	last := add(nothing) // it needs no new configuration
	f.settle(t)

	wikiOpens := func(path string) bool {
		page, err := f.browser.Walk(t.Context(), "https://wiki.curfew.test:8443"+path, nil)
		return !probe.IsEnd(t, err) && strings.Contains(page.Body, "the wiki")
	}
	if !wikiOpens("/.curfew/sign-in?to=/") || f.browser.Passwords != 1 {
		t.Fatalf("the wiki does not open with one password: %d", f.browser.Passwords)
	}
	ssh := func(i int) *peers.Process { // each sshd takes another key
		return prints(t, f.start(t, "ssh", "-F", config, "-i", shells[i].Key, "-oStrictHostKeyChecking=no",
			"-oUserKnownHostsFile=/dev/null", "-oBatchMode=yes", "ssh."+f.Nodes[i].Name, "echo inside; cat"), "inside")
	}
	ssh(0)
	working := []*peers.Process{ssh(1)}

	kit.Check(t, netfault.Cut(f.Net, 0)) // the gateway loses power
	proxy := gateway.ProxyPID(t)
	harness.Signal(t, gateway.EnforcerPID(), syscall.SIGSTOP)
	harness.Signal(t, proxy, syscall.SIGKILL)
	gateway.Kill(t)
	prints(t, f.start(t, "curfew", "up", "--foreground"), "ADDRESS")
	port := regexp.MustCompile(`CURFEW_PORT=(\d+)`).FindStringSubmatch(f.says(t, "PORT", "env", "cache."+cache.Name).Stdout)[1]
	working = append(working, ssh(2), ssh(3), ssh(4),
		prints(t, f.start(t, "redis-cli", "-p", port, "subscribe", "news"), "news"),
		prints(t, f.start(t, "curfew", "connect", "db."+db.Name, "--", "psql", "host={host} port={port} user=postgres",
			"-c", "DO $$BEGIN RAISE NOTICE 'inside'; PERFORM pg_sleep(600); END$$"), "inside"))
	if !wikiOpens("/") || slices.ContainsFunc(working, exited) {
		t.Fatal("work does not go on without the gateway")
	}
	kit.Check(t, netfault.Mend(f.Net, 0))
	gateway.Run(t)
	f.settle(t)

	stolen := f.alice.Credentials(t).TLS(t, "ssh") // the client wipes its key at the end
	admits := func(n *harness.Node) bool {
		tcp := kit.Must(f.dial(n.Gateway))(t)
		defer tcp.Close()

		kit.Check(t, tcp.SetDeadline(time.Now().Add(harness.Timeout)))
		banner, err := bufio.NewReader(tls.Client(tcp, stolen)).ReadString('\n')
		return !probe.IsEnd(t, err) && strings.Contains(banner, "OpenSSH")
	}
	if !admits(last) {
		t.Fatal("the key does not work before the kill")
	}
	last.Stop(t)
	sso.WaitForText(t, "left", func() harness.Result { return db.Curfew(t, "nodes") })
	wait := harness.Timeout.String()
	if r := db.MustCurfew(t, "kill", "--subject", "alice", "--wait", wait); !strings.Contains(r.Stdout, last.Name) {
		t.Errorf("the report does not name the host that is off: %+v", r)
	}
	for _, p := range working {
		kit.Eventually(t, "the end of a program", func() bool { return exited(p) })
	}
	last.Run(t)
	if slices.ContainsFunc(f.Nodes, admits) || wikiOpens("/") {
		t.Error("access goes on after the kill")
	}
}
