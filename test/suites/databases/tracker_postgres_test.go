// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// A step of these scripts is the type of a message and its body. "<" waits for messages of some types. ">" leaves
// that to the next "<", so the pipeline goes on.
const (
	pgBind     = "B\x00\x00\x00\x00\x00\x00\x00\x00|"
	pgExecute  = "E\x00\x00\x00\x00\x00|"
	pgFetchOne = "E\x00\x00\x00\x00\x01|"
	pgCopy     = "COPY copied FROM STDIN"
)

func pgQuery(sql string) string { return "Q" + sql + "\x00|" }
func pgParse(sql string) string { return "P\x00" + sql + "\x00\x00\x00|" }
func pgRun(sql string) string   { return pgParse(sql) + pgBind + "DP\x00|" + pgExecute }

var postgresScripts = [][2]string{
	{"queries", pgQuery("SELECT 2; SELECT 3") + ">Z|" + pgQuery("") + ">Z|" + pgQuery("SELECT 2; SELECT 1/0") + "<EZ"},
	{"notices", pgQuery("LISTEN a; NOTIFY a; SET TimeZone = 'Asia/Tokyo'; DROP TABLE IF EXISTS missing") + "<NZ"},
	{"cursor", pgQuery("BEGIN; DECLARE c CURSOR FOR SELECT 2; FETCH c") + "<DZ"},
	{"pipeline", pgRun("SELECT 2") + pgRun("") + "S|>Z|S|>Z|" + pgRun("SELECT 3") + "S|<Z"},
	{"failed pipeline", pgRun("SELECT 1/0") + pgRun("SELECT 2") + "S|>EZ|" + pgRun("SELECT 3") + "S|<Z"},
	{"late Sync", pgRun("nonsense") + "H|<E|" + pgRun("SELECT 2") + "S|<Z"},
	{"no Sync", pgRun("SELECT 2") + pgQuery("SELECT 3") + "<CCZ"},
	{"skipped query", pgRun("nonsense") + pgQuery("SELECT 3") + "S|<EZ"},
	{"describe", pgParse("SELECT $1::int") + "DS\x00|CS\x00|H|<3|S|<Z"},
	{"portal", pgParse("VALUES (1), (2)") + pgBind + pgFetchOne + "H|<s|" + pgExecute + "S|<CZ"},
	{"function call", "F\x00\x00\x07\xea\x00\x00\x00\x00\x00\x00|<VZ"}, // pg_backend_pid
	{"copy out", pgQuery("COPY copied TO STDOUT") + ">HZ|" + pgRun("COPY (SELECT 2) TO STDOUT") + "S|<HZ"},
	{"two copies", pgQuery(pgCopy+";"+pgCopy) + "<G|d1\n|c|<G|d2\n|c|<CZ"},
	{"copy without waiting", pgQuery(pgCopy) + "d1\n|c|<CZ"},
	{"abandoned copy", pgQuery(pgCopy) + "<G|fno\x00|<EZ"},
	{"data after a failed copy", pgQuery(pgCopy) + "<G|dx\n|<EZ|d1\n|c|" + pgQuery("") + "<Z"},
	{"extended copy", pgRun(pgCopy) + "S|<G|d1\n|S|H|c|S|<CZ"},
	{"extended copy without waiting", pgRun(pgCopy) + "d1\n|c|S|<CZ"},
	{"failed extended copy", pgRun(pgCopy) + "S|<G|dx\n|c|S|<EZ"},
	{"Sync behind bad data", pgRun(pgCopy) + "S|<G|dx\n|S|" + strings.Repeat("d1\n|", 2000) + "c|S|<EZZ"},
}

// pgStop finds where the server is ready, or waits for the data of a copy. Before a Sync, its view is always "active".
var pgStop = regexp.MustCompile(`[<>][A-Z]*[ZG]`)

func postgresOracle(t *testing.T, f *fixture) trackerOracle {
	if f.name == "pgbouncer" {
		return trackerOracle{} // a pooler has its own count of requests, which some of the scripts confuse
	}
	f.directClient().mustRun(t, "CREATE TABLE copied (n int)")
	o := trackerOracle{view: "SELECT 'blocked_clients:' || count(*) FROM pg_stat_activity " +
		"WHERE usename = 'alice' AND state = 'active'"}
	for _, s := range postgresScripts {
		for i, stop := range pgStop.FindAllStringIndex(s[1], -1) {
			steps := s[1][:stop[0]] + "<" + s[1][stop[0]+1:stop[1]]
			o.scripts = append(o.scripts, script{name: fmt.Sprintf("%s, stop %d", s[0], i+1),
				runs: strings.HasSuffix(steps, "G"),
				play: func(t *testing.T, c *client, block bool) { playPostgres(t, c, steps, block) }})
		}
	}
	return o
}

func playPostgres(t *testing.T, c *client, steps string, block bool) {
	conn, pipeline, awaited := c.dial(t), []byte{}, ""
	config, err := pgconn.ParseConfig(fmt.Sprintf(
		"host=%s user=%s password=%s dbname=shop sslmode=require channel_binding=disable sslcert=%s sslkey=%s",
		c.host, c.account.User, c.account.Password, c.keyFile("cert.pem"), c.keyFile("key.pem")))
	conn.check(err)
	config.DialFunc = func(context.Context, string, string) (net.Conn, error) { return conn.Conn, nil }
	login, err := pgconn.ConnectConfig(t.Context(), config)
	conn.check(err)
	conn.check(login.SyncConn(t.Context()))
	conn.Conn = login.Conn()
	if block {
		last := strings.LastIndex(steps, "<")
		steps = steps[:last] + pgQuery("SELECT pg_sleep(600)") + steps[last:]
	}
	for step := range strings.SplitSeq(steps, "|") {
		if step[0] == '>' {
			awaited += step[1:]
			continue
		}
		if step[0] != '<' {
			pipeline = binary.BigEndian.AppendUint32(append(pipeline, step[0]), uint32(len(step)+3))
			pipeline = append(pipeline, step[1:]...)
			continue
		}
		conn.send(string(pipeline))
		pipeline = nil
		for awaited += step[1:]; awaited != ""; {
			header := conn.take(5)
			conn.take(int(binary.BigEndian.Uint32(header[1:])) - 4)
			awaited = strings.TrimPrefix(awaited, string(header[:1]))
		}
	}
}
