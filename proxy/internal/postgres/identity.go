// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"cmp"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// identityQuery names a backend and its server. It uses no operator and no text format, which users could change.
var identityQuery = "SELECT pg_catalog.pg_backend_pid(), pg_catalog.inet_server_addr(), pg_catalog.inet_server_port(), " +
	inHex("pg_catalog.pg_postmaster_start_time()") + ", " + inHex("pg_catalog.clock_timestamp()")

const identityColumns = 5

// inHex returns SQL for a time in the form that microseconds reads.
func inHex(timestamp string) string {
	return "pg_catalog.encode(pg_catalog.timestamptz_send(" + timestamp + "), 'hex')"
}

// microseconds returns zero for NULL.
func microseconds(hex string) int64 {
	n, _ := strconv.ParseInt(hex, 16, 64)
	return n
}

// identity is the result of identityQuery.
type identity struct {
	pid, server  string
	started, now int64
}

// identityOf returns the zero value if the server has refused the query.
func identityOf(rows [][]string) identity {
	if len(rows) != 1 {
		return identity{}
	}
	row := rows[0]
	return identity{row[0], row[1] + " " + row[2], microseconds(row[3]), microseconds(row[4])}
}

// identify reads the rest of a login, which the client must get, and asks who has answered. It does not ask a pooler,
// where a query could have to wait.
func identify(server wire.Conn, a *wire.Account, m startupFields) (b *wire.Backend, welcome []byte, err error) {
	b = &wire.Backend{Login: true, Pooled: true, Since: time.Now(), Holder: a.Holder,
		Database: cmp.Or(m.parameters["database"], a.Name)}
	login, err := readReply(server, true)
	if err != nil || login.err != nil || login.pid == 0 || login.pid > maxPID {
		return b, login.raw, err
	}

	result, err := ask(server, identityQuery, identityColumns)
	if err != nil {
		return nil, nil, err
	}
	if id := identityOf(result.rows); id.pid == strconv.Itoa(int(login.pid)) {
		b.Pooled = false
		b.Server = id.server
		b.Started = id.started
		b.LoggedIn = id.now
	}
	return b, login.raw, nil
}
