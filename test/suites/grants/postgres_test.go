// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"crypto/tls"
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func (o *office) psql(t *testing.T, service, user, statement string) *peers.Process {
	return o.start(t, "", "curfew", "connect", service, "--",
		peers.Find(t, "psql"), "-Xw", "host={host} port={port} dbname=postgres user="+user, "-c", statement)
}

const (
	granted  = "SELECT 'granted', pg_sleep(600)"
	standing = "SELECT 'standing', pg_sleep(600)"
	// stubborn outlives its connection, because it ignores cancels. One cancel causes two signals, and the second can
	// arrive in the inner handler.
	stubborn = "DO $$BEGIN LOOP BEGIN LOOP BEGIN PERFORM pg_sleep(600); " + tryAgain + tryAgain + "END$$"
	tryAgain = "EXCEPTION WHEN query_canceled THEN END; END LOOP; "
)

func (o *office) testStatements(t *testing.T) {
	server := kit.Must(pgx.Connect(t.Context(), "postgres://postgres@"+o.postgres))(t)
	defer server.Close(t.Context())
	runs := func(statement string) (found bool) {
		const find = "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query = $1"
		kit.Check(t, server.QueryRow(t.Context(), find, statement).Scan(&found))
		return found
	}

	id := o.give(t)
	abandoned := o.send(t, "reports", stubborn)
	kit.Eventually(t, "the first statement", func() bool { return runs(stubborn) })
	kit.Check(t, abandoned.SetLinger(0)) // a reset, because the agent keeps a half-closed connection
	abandoned.Close()
	sso.WaitForText(t, " on reports", func() harness.Result {
		return o.host.Curfew(t, "kill", "--subject", "alice", "--dry-run")
	})

	o.send(t, "reports", standing)
	psql := o.psql(t, "db", "postgres", granted)
	kit.Eventually(t, "the other statements", func() bool { return runs(standing) && runs(granted) })

	mustContain(t, revoke(t, o.gateway, id), "1 connection and 1 statement ended")
	mustContain(t, finalOutput(t, psql), "your grant for db was revoked: all done")
	if runs(granted) {
		t.Error("the statement under the grant still runs")
	}
	kit.Eventually(t, "the other statements go on", func() bool { return runs(standing) && runs(stubborn) })
}

// send sends a statement of alice, and does not wait for its result.
func (o *office) send(t *testing.T, service, statement string) *net.TCPConn {
	config, err := pgx.ParseConfig("postgres://postgres@" + o.host.Gateway + "?sslmode=require&sslnegotiation=direct")
	kit.Check(t, err)
	config.TLSConfig = o.alice.Credentials(t).TLS(t, service, "postgresql")
	c := kit.Must(pgx.ConnectConfig(t.Context(), config))(t)

	socket := c.PgConn().Conn().(*tls.Conn).NetConn().(*net.TCPConn)
	t.Cleanup(func() { socket.Close() })
	c.PgConn().Exec(t.Context(), statement)
	return socket
}

func (o *office) testDatabaseAccount(t *testing.T) {
	mustContain(t, finalOutput(t, o.psql(t, "shop", "owner", "SELECT 1")), "FATAL", o.hint())

	// Any other name still means her usual account. This server has no TLS for the login that follows.
	before := finalOutput(t, o.psql(t, "shop", "alice", "SELECT 1"))
	id := o.give(t)
	during := finalOutput(t, o.psql(t, "shop", "alice", "SELECT 1"))
	revoke(t, o.gateway, id)
	if strings.Contains(before+during, "you aren't allowed to use") {
		t.Errorf("without the grant: %s\nwith it: %s", before, during)
	}
}
