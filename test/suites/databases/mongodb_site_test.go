// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"crypto/rand"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// mongoDocuments is the size of a collection. With slowFilter, a scan outlasts any test.
const (
	mongoDocuments = 2000
	slowFilter     = `{"$where": "sleep(100) || true"}`
	stuckFilter    = `{"$where": "sleep(600000) || true"}` // the operation never yields its locks
)

// Commands for the collection that is their first argument.
const (
	slowDelete  = `{"delete": %q, "deletes": [{"q": ` + slowFilter + `, "limit": 0}], "$db": "shop"}`
	slowUpdate  = `{"update": %q, "updates": [{"q": ` + slowFilter + `, "u": {"$set": {"v": 1}}, "multi": true}], "$db": "shop"}`
	slowFind    = `{"find": %q, "filter": ` + slowFilter + `, "batchSize": 5000, "$db": "shop"}`
	stuckFind   = `{"find": %q, "filter": ` + stuckFilter + `, "$db": "shop"}`
	stuckUpdate = `{"update": %q, "updates": [{"q": ` + stuckFilter + `, "u": {"v": 1}}], "$db": "shop"}`
	deleteAll   = `{"delete": %q, "deletes": [{"q": {}, "limit": 0}], "$db": "shop"}`
	deleteFirst = `{"delete": %q, "deletes": [{"q": {"_id": 0}, "limit": 1}], "$db": "shop"}`
	dropIt      = `{"drop": %q, "$db": "shop"}`
)

// inTransaction makes a command the first of a new transaction.
func inTransaction(command string) string {
	return strings.TrimSuffix(command, "}") + fmt.Sprintf(`, "lsid": {"id": {"$binary": {"base64": "%sA==", "subType": "04"}}},
		"txnNumber": {"$numberLong": "1"}, "startTransaction": true, "autocommit": false}`, rand.Text()[:21])
}

// mongoService returns the YAML of a service. More begins with a comma.
func mongoService(name, upstream, more string) string {
	return fmt.Sprintf("  - {name: %s, protocol: mongodb, upstream: %q, allow: 'true'%s}\n", name, upstream, more)
}

func cancelAs(t testing.TB, a peers.Account) string {
	return fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}", a.User, a.PasswordFile(t))
}

// mongoView is an administrator's direct view of a server.
type mongoView struct{ *peers.MongoClient }

// newCollection returns the name of a full collection.
func (v mongoView) newCollection(t testing.TB) string {
	t.Helper()
	name := rand.Text()
	v.Run(t, `{"insert": %q, "documents": [{"_id": 0}%s], "$db": "shop"}`, name, strings.Repeat(", {}", mongoDocuments-1))
	return name
}

func (v mongoView) count(t testing.TB, collection string) int64 {
	t.Helper()
	return v.Run(t, `{"count": %q, "query": {"_id": {"$exists": true}}, "$db": "shop"}`, collection).Lookup("n").AsInt64()
}

func (v mongoView) wantIntact(t testing.TB, collection string) {
	t.Helper()
	if n := v.count(t, collection); n != mongoDocuments {
		t.Errorf("the collection has %d documents, want %d", n, mongoDocuments)
	}
}

// operations returns the active operations that match the fields of a filter.
func (v mongoView) operations(t testing.TB, format string, args ...any) []bson.RawValue {
	t.Helper()
	response := v.Run(t, `{"aggregate": 1, "pipeline": [{"$currentOp": {"allUsers": true, "idleSessions": false}},
		{"$match": {%s}}], "cursor": {"batchSize": 1000}, "$readPreference": {"mode": "nearest"}, "$db": "admin"}`,
		fmt.Sprintf(format, args...))
	return kit.Must(response.Lookup("cursor", "firstBatch").Array().Values())(t)
}

func (v mongoView) await(t testing.TB, format string, args ...any) {
	t.Helper()
	kit.Eventually(t, "an operation with "+fmt.Sprintf(format, args...), func() bool {
		return len(v.operations(t, format, args...)) > 0
	})
}

func (v mongoView) isBusy(t testing.TB, c *peers.MongoClient) bool {
	t.Helper()
	return len(v.operations(t, `"connectionId": %d`, c.ID)) > 0
}

// stop kills the operations that match a filter, and waits until they're gone.
func (v mongoView) stop(t testing.TB, format string, args ...any) {
	t.Helper()
	kit.Eventually(t, "the operations are gone", func() bool {
		ops := v.operations(t, format, args...)
		for _, op := range ops {
			v.Run(t, `{"killOp": 1, "op": %d, "$db": "admin"}`, op.Document().Lookup("opid").AsInt64())
		}
		return len(ops) == 0
	})
}

// mongoUser has a session, and opens connections to the server of a view.
type mongoUser struct {
	mongoView
	agent       *harness.Agent
	session     string
	credentials harness.Credentials
	clients     []*peers.MongoClient // those with an operation
}

func newMongoUser(t testing.TB, a *harness.Agent, v mongoView) *mongoUser {
	t.Helper()
	session, credentials := a.CreateSession(t, rand.Text(), time.Hour)
	return &mongoUser{mongoView: v, agent: a, session: session.ID.String(), credentials: credentials}
}

func (u *mongoUser) connect(t testing.TB, service string) *peers.MongoClient {
	t.Helper()
	return logInToMongo(t, u.agent.Dial(t, u.credentials, service))
}

func logInToMongo(t testing.TB, conn net.Conn) *peers.MongoClient {
	t.Helper()
	c := &peers.MongoClient{Conn: conn}
	c.Hello(t)
	c.LogIn(t, peers.Alice)
	return c
}

// States of an operation, as filters.
const (
	isScanning = `"planSummary": "COLLSCAN"`
	isWaiting  = `"waitingForLock": true`
	isStuck    = isScanning + `, "microsecs_running": {"$gt": 50000}`
)

// begin sends a command, and waits until its operation is in a state.
func (u *mongoUser) begin(t testing.TB, c *peers.MongoClient, state, format string, args ...any) *peers.MongoClient {
	t.Helper()
	u.clients = append(u.clients, c)
	t.Cleanup(func() { u.stop(t, `"connectionId": %d`, c.ID) })

	c.Send(t, format, args...)
	u.await(t, `"connectionId": %d, %s`, c.ID, state)
	return c
}

// killUntilVerified repeats the kill while it reports statements, because a busy machine can miss the kill's second.
// The count is only exact if it didn't, because the server then interrupts some reads by itself.
func killUntilVerified(t testing.TB, a *harness.Agent, session string) (cancelled int, exact bool) {
	t.Helper()
	attempts := 0
	harness.Eventually(t, "a verified kill", func() error {
		attempts++
		kill, res := a.KillJSON(t, session)
		if res.Code != 0 {
			return fmt.Errorf("%+v", res)
		}
		cancelled = kill.StatementsCancelled
		exact = attempts == 1 && kill.Took.Duration() < 900*time.Millisecond
		return nil
	})
	return cancelled, exact
}

// wantStopped kills the session. Once the kill is verified, the server must list none of the user's operations.
func (u *mongoUser) wantStopped(t testing.TB) {
	t.Helper()
	cancelled, exact := killUntilVerified(t, u.agent, u.session)
	if exact && cancelled != len(u.clients) {
		t.Errorf("the kill canceled %d statements, want %d", cancelled, len(u.clients))
	}

	for _, c := range u.clients {
		if ops := u.operations(t, `"connectionId": %d`, c.ID); len(ops) > 0 {
			t.Errorf("an operation outlived a verified kill: %s", ops)
		}
	}
}

// wantMayRun kills the session, which must report statements that it couldn't stop, and their reason.
func (u *mongoUser) wantMayRun(t testing.TB, reason string) {
	t.Helper()
	harness.Eventually(t, "a kill that gives the reason", func() error {
		kill, res := u.agent.KillJSON(t, u.session)
		if res.Code != exitLeft || kill.StatementsMayRun == 0 {
			t.Fatalf("the kill reports no statement: %+v", res)
		}
		if !strings.Contains(res.Stdout, reason) { // the cancel may still be under way
			return fmt.Errorf("%+v", res)
		}
		return nil
	})
}
