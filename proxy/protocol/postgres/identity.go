// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// identityQuery names a backend and its server. It uses no operator and no text format, which users could change.
var identityQuery = "SELECT pg_catalog.pg_backend_pid(), pg_catalog.inet_server_addr(), pg_catalog.inet_server_port(), " +
	inHex("pg_catalog.pg_postmaster_start_time()") + ", " + inHex("pg_catalog.clock_timestamp()")

const identityColumns = 5

// serialQuery returns the serial number of the certificate that the backend has got from its client. The way through
// JSON gives NULL, and no error, on servers that lack the column.
const serialQuery = "(SELECT pg_catalog.json_extract_path_text(pg_catalog.to_json(a), 'ssl_client_serial') " +
	"FROM pg_catalog.pg_stat_get_activity(pg_catalog.pg_backend_pid()) a)"

// hasSerial reports whether a certificate has a decimal serial number.
func hasSerial(certificate *tls.Certificate, serial string) bool {
	leaf, err := x509.ParseCertificate(certificate.Certificate[0])
	return err == nil && leaf.SerialNumber.String() == serial
}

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
func identify(server wire.Conn, a *wire.Account, m startupFields) (b *wire.Backend, login reply, err error) {
	b = &wire.Backend{Login: true, Pooled: true, Since: time.Now(), Holder: a.Holder,
		Database: cmp.Or(m.parameters["database"], a.Name)}
	login, err = readReply(server, true)
	if err != nil || login.err != nil || login.pid == 0 || login.pid > maxPID {
		return b, login, err
	}

	query := identityQuery
	columns := identityColumns
	if a.Certificate != nil {
		query += ", " + serialQuery
		columns++
	}
	result, err := ask(server, query, columns)
	if err != nil {
		return nil, login, err
	}
	if id := identityOf(result.rows); id.pid == strconv.Itoa(int(login.pid)) {
		b.Pooled = false
		b.Server = id.server
		b.Started = id.started
		b.LoggedIn = id.now
		b.Direct = a.Certificate != nil && hasSerial(a.Certificate, result.rows[0][identityColumns])
	}
	return b, login, nil
}
