// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"context"
	"crypto/tls"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// dialect has the SQL for one kind of server. LABEL stands for a job's label, and THREAD for the answer to thread.
//
// The gate is a row that the judge keeps locked. No work can commit a row in arrivals while the gate is shut.
type dialect struct {
	protocol       string
	logIn          func(context.Context, net.Conn, peers.Account, *tls.Config) (sqlClient, error)
	schema         []string
	works          []work
	thread         string
	waiting, busy  string // count a job's statements: at the gate, and in any state
	kill           string // an administrator ends the job's connection
	limit, unlimit string // refuse and allow further logins of the account writer
}

// sqlClient sends statements over one connection. It returns the first column of the last row.
type sqlClient func(statements ...string) (string, error)

// work is what a client does on one connection.
type work struct {
	name     string
	before   []string // completes while the gate is shut
	failing  string   // follows, and must fail
	blocked  []string // waits at the gate
	after    []string // is sent when the gate is open
	stubborn bool     // one cancel request of PostgreSQL does not end it
	resets   bool     // without a login, an order resets its connection, because that can stop it
	transfer bool     // it does not wait at the gate: its client dies in the middle of the data
}

var tables = []string{
	"CREATE TABLE gate (turns int)",
	"INSERT INTO gate VALUES (0)",
	"CREATE TABLE gate_of_users (turns int)",
	"INSERT INTO gate_of_users VALUES (0)",
	"CREATE TABLE arrivals (label varchar(64))",
	"CREATE INDEX labels ON arrivals (label)",
}

const (
	insertNow      = "INSERT INTO arrivals VALUES ('LABEL')"
	postgresInsert = "INSERT INTO arrivals SELECT 'LABEL' FROM gate FOR SHARE"
	mariadbInsert  = "INSERT INTO arrivals SELECT 'LABEL' FROM gate LOCK IN SHARE MODE"

	postgresLoop = "DO $$ BEGIN LOOP BEGIN " + postgresInsert +
		"; EXIT; EXCEPTION WHEN query_canceled THEN NULL; END; END LOOP; END $$"
	postgresList = "SELECT count(*) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND query LIKE '%''LABEL''%'"
	mariadbList  = "SELECT count(*) FROM information_schema.processlist WHERE id = THREAD"
)

var (
	idleConnection  = work{name: "idle connection", after: []string{insertNow}}
	openTransaction = work{name: "open transaction", before: []string{"BEGIN", insertNow}, after: []string{"COMMIT"}}
)

var postgres = &dialect{
	protocol: "postgres",
	logIn:    logInAtPostgres,
	schema: []string{
		"GRANT ALL ON gate, gate_of_users, arrivals TO writer, alice",
		"CREATE FUNCTION take_turn() RETURNS void LANGUAGE sql AS 'SELECT pg_advisory_lock(1)'",
		"CREATE PROCEDURE arrive(who text) SECURITY DEFINER LANGUAGE sql " +
			"AS 'INSERT INTO arrivals SELECT who FROM gate FOR SHARE'",
	},
	works: []work{
		idleConnection,
		openTransaction,
		{name: "insert", blocked: []string{postgresInsert}},
		{name: "insert and commit", before: []string{"BEGIN"}, blocked: []string{postgresInsert + "; COMMIT"}},
		{name: "procedure", blocked: []string{"CALL arrive('LABEL')"}},
		{name: "pipeline", stubborn: true, blocked: []string{postgresInsert, postgresInsert}},
		{name: "block", stubborn: true, resets: true, blocked: []string{
			"DO $$ BEGIN " + postgresInsert + "; EXCEPTION WHEN query_canceled THEN " + postgresInsert + "; END $$"}},
		{name: "loop", stubborn: true, resets: true, blocked: []string{postgresLoop}},
		{name: "loop with own settings", stubborn: true, resets: true, blocked: []string{
			"SET LOCAL client_connection_check_interval = 0; SET LOCAL application_name = report; " + postgresLoop}},
		{name: "insert that watches its client", before: []string{"SET client_connection_check_interval = 100"},
			blocked: []string{postgresInsert}},
		{name: "dump", transfer: true, blocked: []string{
			"COPY (SELECT 'LABEL', repeat('x', 10000) FROM generate_series(1, 10000)) TO STDOUT"}},
		{name: "restore", transfer: true, blocked: []string{"COPY arrivals /* 'LABEL' */ FROM STDIN"}},
	},
	thread:  "SELECT pg_backend_pid()",
	waiting: postgresList + " AND wait_event_type = 'Lock'",
	busy:    postgresList + " AND state <> 'idle'",
	kill:    strings.Replace(postgresList, "*", "pg_terminate_backend(pid)", 1) + " AND state <> 'idle'",
	limit:   "ALTER ROLE writer CONNECTION LIMIT 0",
	unlimit: "ALTER ROLE writer CONNECTION LIMIT -1",
}

var mariadb = &dialect{
	protocol: "mysql",
	logIn:    logInAtMariaDB,
	schema: []string{
		"GRANT ALL ON shop.* TO writer",
		"CREATE PROCEDURE arrive(who text) INSERT INTO arrivals SELECT who FROM gate LOCK IN SHARE MODE",
		"CREATE PROCEDURE report(who text, steps int) BEGIN START TRANSACTION; CALL arrive(who); SELECT row_count(); " +
			"FOR step IN 1 .. steps DO SELECT sleep(0.02); END FOR; COMMIT; END",
		"CREATE FUNCTION receipt(who text) RETURNS text BEGIN CALL arrive(who); RETURN repeat('x', 40000); END",
		"CREATE TABLE inbox (label text)",
		"CREATE TRIGGER forward AFTER INSERT ON inbox FOR EACH ROW CALL arrive(NEW.label)",
	},
	works: []work{
		idleConnection,
		openTransaction,
		{name: "insert", blocked: []string{mariadbInsert}},
		{name: "insert and commit", resets: true, before: []string{"BEGIN"},
			blocked: []string{mariadbInsert + "; COMMIT"}},
		{name: "procedure", resets: true, blocked: []string{"CALL arrive('LABEL')"}},
		{name: "trigger", blocked: []string{"INSERT INTO inbox VALUES ('LABEL')"}},
		{name: "block", resets: true, blocked: []string{
			"BEGIN NOT ATOMIC DECLARE EXIT HANDLER FOR SQLEXCEPTION " + mariadbInsert + "; " + mariadbInsert + "; END"}},
		{name: "dump", transfer: true, blocked: []string{"SELECT repeat('x', 10000) FROM seq_1_to_10000"}},
		{name: "restore", transfer: true, blocked: []string{insertNow + strings.Repeat(", ('row')", transferLimit)}},
		{name: "upload", transfer: true, blocked: []string{"LOAD DATA LOCAL INFILE 'Reader::rows' INTO TABLE arrivals"}},
	},
	thread:  "SELECT connection_id()",
	waiting: mariadbList + " AND (info LIKE 'INSERT%FROM gate%' OR state LIKE '%metadata lock')",
	busy:    mariadbList + " AND command <> 'Sleep'",
	kill:    "KILL THREAD",
	limit:   "ALTER USER writer WITH MAX_USER_CONNECTIONS -1",
	unlimit: "ALTER USER writer WITH MAX_USER_CONNECTIONS 0",
}

func manyRows() io.Reader { return strings.NewReader(strings.Repeat("row\n", transferLimit)) }

// dialOnce keeps a driver from helping the agent with a cancel request of its own.
func dialOnce(conn net.Conn) func(context.Context, string, string) (net.Conn, error) {
	unused := make(chan net.Conn, 1)
	unused <- conn
	close(unused)

	return func(context.Context, string, string) (net.Conn, error) {
		if conn, ok := <-unused; ok {
			return conn, nil
		}
		return nil, net.ErrClosed
	}
}

// logInAtPostgres returns a client that sends several statements as a pipeline, each in its own transaction.
func logInAtPostgres(ctx context.Context, conn net.Conn, as peers.Account, secure *tls.Config) (sqlClient, error) {
	config, err := pgconn.ParseConfig("host=127.0.0.1 dbname=shop sslmode=disable channel_binding=disable")
	if err != nil {
		return nil, err
	}
	config.User = as.User
	config.Password = as.Password
	config.TLSConfig = secure
	config.DialFunc = dialOnce(conn)

	server, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return nil, err
	}

	return func(statements ...string) (value string, err error) {
		if len(statements) > 1 {
			pipeline := server.StartPipeline(ctx)
			for _, statement := range statements {
				pipeline.SendQueryParams(statement, nil, nil, nil, nil)
				pipeline.SendPipelineSync()
			}
			return "", errors.Join(pipeline.Flush(), pipeline.Close())
		}

		if strings.HasSuffix(statements[0], "FROM STDIN") {
			_, err := server.CopyFrom(ctx, manyRows(), statements[0])
			return "", err
		}

		results, err := server.Exec(ctx, statements[0]).ReadAll()
		for _, result := range results {
			for _, row := range result.Rows {
				value = string(row[0])
			}
		}
		return value, err
	}, nil
}

// logInAtMariaDB returns a client that takes one statement at a time.
func logInAtMariaDB(ctx context.Context, conn net.Conn, as peers.Account, secure *tls.Config) (sqlClient, error) {
	mysql.RegisterReaderHandler("rows", manyRows)
	config := mysql.NewConfig()
	config.User = as.User
	config.Passwd = as.Password
	config.DBName = "shop"
	config.TLS = secure
	config.MultiStatements = true
	config.DialFunc = dialOnce(conn)
	config.Logger = &mysql.NopLogger{}

	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	server, err := connector.Connect(ctx)
	if err != nil {
		return nil, err
	}

	return func(statements ...string) (string, error) {
		rows, err := server.(driver.QueryerContext).QueryContext(ctx, statements[0], nil)
		if err != nil {
			return "", err
		}

		row := make([]driver.Value, 1)
		if err := rows.Next(row); err != nil && err != io.EOF {
			return "", err
		}
		return fmt.Sprint(row[0]), rows.Close()
	}, nil
}
