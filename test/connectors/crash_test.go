// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// A proxy shows the crash as a FIN, which must not pass for the end of the server's stream.
func TestStatementsOfACrashedConnector(t *testing.T) {
	t.Parallel()
	db := peers.SecurePostgres(t)
	login := fmt.Sprintf("user=%s password=%s dbname=postgres", peers.Alice.User, peers.Alice.Password)
	wantRunning := func(n int) {
		t.Helper()
		host, port, _ := net.SplitHostPort(db.Addr)
		kit.Eventually(t, fmt.Sprint(n, " statements"), func() bool {
			out, _ := exec.Command("psql", "-XAt", "-h", host, "-p", port, login,
				"-c", "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'").Output()
			return string(out) == fmt.Sprintln(n)
		})
	}
	m := newSite(t, service("plain", db.Addr, "protocol: postgres")+service("tls", db.TLSAddr, "protocol: postgres",
		fmt.Sprintf("upstream_tls: {ca: %q, server_name: localhost}", db.CA)))
	allow, proxy := []string{db.Addr, db.TLSAddr}, harness.HTTPSProxy(t, m.Gateway, func() string { return m.Gateway })
	connectors := []*harness.Connector{m.connect("near", allowing(allow...)),
		m.connect("far", harness.Connector{Allow: allow, Env: []string{proxy}})}
	_, bob := m.CreateSession(t, "bob", time.Hour)
	_, idle := m.CreateSession(t, "idle", time.Hour)
	var busy []*peers.Process
	for _, name := range []string{"plain.near", "tls.near", "plain.far", "tls.far"} {
		for _, user := range []harness.Credentials{m.alice, bob} {
			busy = append(busy, peers.Start(t, m.psql(user, name, login, "SELECT pg_sleep(600)")))
		}
		prints(t, peers.Start(t, m.psql(idle, name, login, `SELECT 'tick' \watch 600`)), "tick")
	}
	wantRunning(8)

	for _, c := range connectors {
		stop(t, c)
	}
	for _, p := range busy {
		exits(t, p)
	}
	kit.Eventually(t, "the cancels fail", func() bool { return strings.Count(m.Log(), "a cancel waits") == 8 })
	m.says("alice", "connections")
	if kill, r := m.KillJSON(t, "--subject", "bob"); r.Code != 3 || kill.StatementsMayRun != 4 {
		t.Errorf("while the statements run: %+v", r)
	}
	m.MustCurfew(t, "kill", "--subject", "idle")

	m.order("upgrade")
	for _, c := range connectors {
		c.Start(t)
	}
	wantRunning(0)
	kit.Eventually(t, "no connection is left", func() bool {
		return !strings.Contains(m.MustCurfew(t, "connections").Stdout, "alice")
	})
	m.MustCurfew(t, "kill", "--subject", "alice")

	_, carol := m.CreateSession(t, "carol", time.Hour)
	peers.Start(t, m.psql(carol, "plain.near", login, "SELECT pg_sleep(600)"))
	wantRunning(1)
	stop(t, connectors[0])
	kit.Eventually(t, "the cancel fails", func() bool { return strings.Count(m.Log(), "a cancel waits") == 9 })
	m.Stop(t) // does not wait for the connector
}
