// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"crypto/tls"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

var connectorProgram = flag.String("connector-program", "", "the path of another curfew for the connector")

// departure is how a client leaves its statement.
type departure string

const (
	closes           departure = "closes"     // as a process that dies: its own TLS gets no close_notify
	resets           departure = "resets"     // as one that dies with unread bytes
	halfCloses       departure = "halfCloses" // it still reads the answer
	isKilled         departure = "isKilled"   // the direct client resets instead
	closesThenKilled departure = "closesThenKilled"
	resetsThenKilled departure = "resetsThenKilled"
)

func (d departure) hasKill() bool {
	return d == isKilled || d == closesThenKilled || d == resetsThenKilled
}

// abandonment is work whose client leaves while it waits at the gate.
type abandonment struct {
	*dialect
	name       string
	before     []string
	blocked    string
	departures []departure
	givenUp    bool // the server does not wait for the gate to open
}

var abandonments = []abandonment{
	{dialect: mariadb, name: "drop", departures: []departure{closes, resets}, givenUp: true,
		blocked: "DROP TABLE IF EXISTS doomed; " + insertNow},
	{dialect: postgres, name: "watchful", departures: []departure{closes, resets}, givenUp: true,
		before: []string{"SET client_connection_check_interval = 100"}, blocked: postgresInsert},

	{dialect: mariadb, name: "insert", departures: []departure{halfCloses}, blocked: mariadbInsert},
	// The roles of accounts check their client each second, and PostgreSQL takes a half-close for its loss.
	{dialect: postgres, name: "insert", departures: []departure{halfCloses},
		before: []string{"SET client_connection_check_interval = 0"}, blocked: postgresInsert},

	// These send something before they commit, which fails without a client.
	{dialect: mariadb, name: "progress", departures: []departure{closes, resets}, blocked: "CALL report('LABEL', 200)"},
	{dialect: mariadb, name: "setAndCall", departures: []departure{isKilled, closesThenKilled, resetsThenKilled},
		blocked: "SET @n = 0; CALL report('LABEL', @n)"},
	{dialect: mariadb, name: "comment", departures: []departure{isKilled}, blocked: "/*! CALL report('LABEL', 0) */"},
	{dialect: mariadb, name: "longBatch", departures: []departure{isKilled},
		blocked: "DO 1" + strings.Repeat(" ", 50_000) + "; CALL report('LABEL', 0)"},
	{dialect: mariadb, name: "returning", departures: []departure{isKilled},
		blocked: mariadbInsert + " RETURNING repeat('x', 40000)"},
	{dialect: mariadb, name: "function", departures: []departure{isKilled}, blocked: "SELECT receipt('LABEL')"},
	{dialect: postgres, name: "notice", departures: []departure{isKilled},
		blocked: "DO $$ BEGIN " + retried(retried(postgresInsert+"; RAISE NOTICE 'done'; PERFORM 1; RETURN;")) + " END $$"},
}

// retried catches cancels. Use it twice, because one request can cause two signals.
func retried(sql string) string {
	return "LOOP BEGIN " + sql + " EXCEPTION WHEN query_canceled THEN END; END LOOP;"
}

// TestAbandonedStatements leaves the same statement on a direct connection, and on each way through Curfew. The rows
// must agree. A client that stays for the answer must get it, and then a normal end.
func TestAbandonedStatements(t *testing.T) {
	t.Parallel()
	s := startDatabaseSite(t)

	for _, a := range abandonments {
		for _, d := range a.departures {
			t.Run(fmt.Sprint(a.protocol, "-", a.name, "-", d), func(scene *testing.T) {
				s.t = scene
				defer func() { s.t = t }()

				r := &round{databaseSite: s, random: rand.New(rand.NewPCG(harness.Seed(), 0)), front: s.Nodes[0],
					homes: filepath.Join(s.dir, "homes")}
				r.compareAbandoned(a, d)
			})
		}
	}
}

func (r *round) compareAbandoned(a abandonment, d departure) {
	person := filepath.Base(r.t.Name())
	l := r.signIn(person, person)

	r.atGates("CREATE TABLE IF NOT EXISTS doomed (n int)")
	r.atGates(shutGate...)
	r.atGates("SELECT count(*) FROM doomed")
	for _, j := range r.waysIn(a.dialect, d) {
		j.work = work{name: a.name, before: a.before, blocked: []string{a.blocked}}
		j.laptop = l
		r.start(j)
	}

	for _, j := range r.jobs {
		r.must(j.depart(d))
	}
	if d.hasKill() {
		r.killAndAwaitCancels(l.subject)
	}
	if a.givenUp {
		r.awaitGivenUp()
	}
	r.atGates("COMMIT")

	direct := r.finish(r.jobs[0])
	if direct != (d == halfCloses) {
		r.t.Fatalf("the scene shows nothing: directly, the row has arrived: %t", direct)
	}
	for i, j := range r.jobs[1:] {
		if d == halfCloses {
			r.waitAnswered(j)
			if _, end := probe.ReadToEnd(r.t, j.stream); j.err != nil || end != nil {
				r.t.Errorf("%s: the answer is %v, and the end is %v", r.story[i+1], j.err, end)
			}
		}
		if arrived := r.finish(j); arrived != direct {
			r.t.Errorf("%s: the row has arrived: %t; directly: %t", r.story[i+1], arrived, direct)
		}
	}
}

// killAndAwaitCancels waits until no cancel is under way. On a busy machine, one can outlast the kill's report.
func (r *round) killAndAwaitCancels(subject string) {
	r.must(eventually(func() error {
		_, report := r.front.KillJSON(r.t, "--subject", subject)
		if strings.Contains(report.Stdout, "didn't confirm the cancellation in time") {
			return fmt.Errorf("a cancel is under way: %s", report.Stdout)
		}
		return nil
	}))
}

// waysIn returns jobs without work. The first has the direct connection.
func (r *round) waysIn(of *dialect, d departure) (jobs []*job) {
	for _, v := range r.services {
		// Those in between have their own ways to pass on an end.
		if v.dialect != of || !v.isDirect() || v.slow {
			continue
		}

		if jobs == nil {
			server := &databaseService{name: "the server", database: v.database, listen: [2]string{v.upstream.Addr}}
			jobs = append(jobs, &job{service: server, direct: true})
		}

		jobs = append(jobs, &job{service: v, tunnel: true})
		if v.upstream.CA != "" {
			jobs = append(jobs, &job{service: v, tunnel: true, ownTLS: true})
		}
		if !v.far && d != halfCloses { // without close_notify, that is a broken connection
			jobs = append(jobs, &job{service: v})
		}
	}
	return jobs
}

func (j *job) depart(d departure) error {
	switch {
	case d == resets, d == resetsThenKilled, d.hasKill() && j.direct:
		_ = j.socket.SetLinger(0) // Close fails, too
		return j.socket.Close()
	case d == isKilled:
		return nil
	case d == halfCloses && j.tunnel:
		return j.stream.(*tls.Conn).CloseWrite()
	case d == halfCloses:
		return j.socket.CloseWrite()
	}
	return j.stream.Close()
}

// awaitGivenUp waits until the servers have ended all jobs.
func (r *round) awaitGivenUp() {
	isBusy := func(j *job) bool { return r.ask(j.service.observer, j.sql(j.service.busy)...) != "0" }
	err := eventually(func() error {
		if i := slices.IndexFunc(r.jobs, isBusy); i >= 0 {
			return fmt.Errorf("%s: the server has not given up", r.story[i])
		}
		return nil
	})
	if err != nil {
		r.t.Error(err)
	}
}
