// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// mongoSite is a replica set, and an agent with a service for each way to reach it.
type mongoSite struct {
	mongoView          // of the primary
	primary, secondary *peers.MongoDB
	agent              *harness.Agent
}

func (s *mongoSite) newUser(t *testing.T) *mongoUser { return newMongoUser(t, s.agent, s.mongoView) }

func TestMongoDB(t *testing.T) {
	kit.Long(t)
	t.Parallel()

	s := new(mongoSite)
	s.primary, s.secondary = peers.MongoDBReplicaSet(t)
	s.mongoView = mongoView{s.primary.Admin(t)}

	addr, login := s.primary.Addr, cancelAs(t, peers.Canceller)
	s.agent = harness.Start(t, harness.Config{Extra: harness.OwnCluster(t) + harness.SlowHandshakes,
		Services: mongoService("plain", addr, login) + mongoService("twin", addr, login) +
			mongoService("tls", addr, login+fmt.Sprintf(", upstream_tls: {ca: %q}", s.primary.CA)) +
			mongoService("behind", addr, login+", connectors: {}") +
			mongoService("secondary", s.secondary.Addr, login) +
			mongoService("no-login", addr, "") +
			mongoService("wrong-password", addr, cancelAs(t, peers.Account{User: peers.Canceller.User, Password: "old"}))})
	(&harness.Connector{Token: s.agent.ConnectorToken(t, "far"), Allow: []string{addr}}).Start(t)
	s.agent.WaitConnector(t, "far")

	t.Run("Drivers", s.testDrivers)
	t.Run("KillStopsWrites", s.testKillStopsWrites)
	t.Run("KillStopsOtherWork", s.testKillStopsOtherWork)
	t.Run("KillOnASecondary", s.testKillOnASecondary)
	t.Run("ExhaustCursor", s.testExhaustCursor)
	t.Run("KillWithoutHello", s.testKillWithoutHello)
	t.Run("KillRunsNoQueuedWrite", s.testKillRunsNoQueuedWrite)
	t.Run("KillReleasesNoWaiter", s.testKillReleasesNoWaiter)
	t.Run("KillOnAFullServer", s.testKillOnAFullServer)
	t.Run("FailedCancelAbortsNoTransaction", s.testFailedCancelAbortsNoTransaction)
	t.Run("IdleConnections", s.testIdleConnections)
	t.Run("UnacknowledgedWritesOutliveTheClient", s.testUnacknowledgedWritesOutliveTheClient)
}

func (s *mongoSite) testKillStopsWrites(t *testing.T) {
	colleague := s.newUser(t)
	spared := colleague.begin(t, colleague.connect(t, "plain"), isScanning, slowUpdate, s.newCollection(t))

	for _, service := range []string{"plain", "tls", "behind.far"} {
		t.Run(service, func(t *testing.T) {
			u := s.newUser(t)
			c := u.begin(t, u.connect(t, service), isScanning, slowDelete, s.newCollection(t))
			u.wantStopped(t)

			if goodbye := c.Receive(t); goodbye.Lookup("code").AsInt64() != 13 {
				t.Errorf("the client got %s", goodbye)
			}

			again := &peers.MongoClient{Conn: s.agent.Dial(t, u.credentials, service)}
			again.Send(t, `{"hello": 1, "$db": "admin"}`)
			if refusal := again.Receive(t).String(); !strings.Contains(refusal, "your session has ended") {
				t.Errorf("the next connection got %s", refusal)
			}
		})
	}

	if !s.isBusy(t, spared) {
		t.Error("a kill stopped the operation of another session")
	}
}

func (s *mongoSite) testKillStopsOtherWork(t *testing.T) {
	u, name := s.newUser(t), s.newCollection(t)
	u.begin(t, u.connect(t, "plain"), isScanning, `{"aggregate": %q, "cursor": {}, "$db": "shop", "pipeline": [
		{"$match": {"$expr": {"$function": {"body": "function() { sleep(100); return true }", "args": [], "lang": "js"}}}},
		{"$out": "copy"}]}`, name)

	// An idle change stream isn't activity, but it has an operation.
	watcher := u.connect(t, "plain")
	stream := watcher.Run(t, `{"aggregate": %q, "pipeline": [{"$changeStream": {}}], "cursor": {}, "$db": "shop"}`, name)
	const getMore = `{"getMore": {"$numberLong": "%d"}, "collection": %q, "maxTimeMS": %d, "$db": "shop"}`
	watcher.Run(t, getMore, stream.Lookup("cursor", "id").Int64(), name, 1)
	u.begin(t, watcher, `"op": "getmore"`, getMore, stream.Lookup("cursor", "id").Int64(), name, 600_000)

	// An index build needs an exclusive lock to start.
	u.begin(t, u.connect(t, "plain"), isWaiting, `{"createIndexes": %q, "$db": "shop",
		"indexes": [{"key": {"v": 1}, "name": "v"}]}`, s.lockedCollection(t))

	u.wantStopped(t)
	if n := s.count(t, "copy"); n != 0 {
		t.Errorf("$out wrote %d documents", n)
	}
}

// lockedCollection returns a full collection whose first document belongs to an idle transaction of an administrator.
func (s *mongoSite) lockedCollection(t *testing.T) string {
	name := s.newCollection(t)
	s.Run(t, inTransaction(`{"update": %q, "updates": [{"q": {"_id": 0}, "u": {"v": 2}}], "$db": "shop"}`), name)
	return name
}

func (s *mongoSite) testKillOnASecondary(t *testing.T) {
	name := s.newCollection(t)
	s.Run(t, `{"insert": %q, "documents": [{}], "writeConcern": {"w": 2}, "$db": "shop"}`, name)

	u := newMongoUser(t, s.agent, mongoView{s.secondary.Admin(t)})
	c := u.connect(t, "secondary")
	first := c.Run(t, `{"find": %q, "filter": %s, "batchSize": 0, "$readPreference": {"mode": "secondary"}, "$db": "shop"}`,
		name, slowFilter)
	u.begin(t, c, `"op": "getmore"`, `{"getMore": {"$numberLong": "%d"}, "collection": %q, "$db": "shop"}`,
		first.Lookup("cursor", "id").Int64(), name)
	u.wantStopped(t)
}

// The server sends the batches of an exhaust cursor without further requests.
func (s *mongoSite) testExhaustCursor(t *testing.T) {
	u, name := s.newUser(t), s.newCollection(t)
	c := u.connect(t, "plain")
	t.Cleanup(func() { s.stop(t, `"connectionId": %d`, c.ID) })
	stream := func(filter string, batchSize int) {
		first := c.Run(t, `{"find": %q, "filter": %s, "batchSize": 0, "$db": "shop"}`, name, filter)
		kit.Must(c.Write(peers.MongoRequest(t, peers.MongoExhaust,
			`{"getMore": {"$numberLong": "%d"}, "collection": %q, "batchSize": %d, "$db": "shop"}`,
			first.Lookup("cursor", "id").Int64(), name, batchSize)))(t)
	}

	stream("{}", 300)
	for received := 0; received < mongoDocuments; {
		received += len(kit.Must(c.Receive(t).Lookup("cursor", "nextBatch").Array().Values())(t))
	}

	stream(slowFilter, 2)
	c.Receive(t)
	killUntilVerified(t, s.agent, u.session)
	kit.Eventually(t, "the stream stops", func() bool { return !s.isBusy(t, c) })
}

func (s *mongoSite) testKillWithoutHello(t *testing.T) {
	u, name := s.newUser(t), s.newCollection(t)
	c := &peers.MongoClient{Conn: s.agent.Dial(t, u.credentials, "plain")}
	c.LogIn(t, peers.Alice)

	t.Cleanup(func() { s.stop(t, `"ns": "shop.%s"`, name) })
	c.Send(t, slowDelete, name)
	s.await(t, `"ns": "shop.%s"`, name)

	killUntilVerified(t, s.agent, u.session)
	if ops := s.operations(t, `"ns": "shop.%s"`, name); len(ops) > 0 {
		t.Errorf("an operation outlived a verified kill: %s", ops)
	}
}

func (s *mongoSite) testKillRunsNoQueuedWrite(t *testing.T) {
	u, name := s.newUser(t), s.newCollection(t)
	c := u.connect(t, "plain")
	u.clients = append(u.clients, c)
	t.Cleanup(func() { s.stop(t, `"connectionId": %d`, c.ID) })

	both := append(peers.MongoRequest(t, peers.MongoUnacknowledged, slowUpdate, name),
		peers.MongoRequest(t, peers.MongoUnacknowledged, deleteAll, name)...)
	kit.Must(c.Write(both))(t)
	s.await(t, `"connectionId": %d, %s`, c.ID, isScanning)

	u.wantStopped(t)
	s.wantIntact(t, name)
}

// Each case has chains in which stopping one operation lets the next one write. All are stopped by the same kill.
func (s *mongoSite) testKillReleasesNoWaiter(t *testing.T) {
	for name, chain := range map[string]func(t *testing.T, u *mongoUser, collection string){
		"delete behind drop behind transaction": func(t *testing.T, u *mongoUser, collection string) {
			u.begin(t, u.connect(t, "plain"), isScanning, inTransaction(slowFind), collection)
			u.begin(t, u.connect(t, "twin"), isWaiting, dropIt, collection)
			u.begin(t, u.connect(t, "plain"), isWaiting, deleteAll, collection)
		},
		"drop behind a write that never yields": func(t *testing.T, u *mongoUser, collection string) {
			holder := u.begin(t, u.connect(t, "plain"), isStuck, stuckUpdate, collection)
			u.await(t, `"connectionId": %d, "microsecs_running": {"$gt": 400000}`, holder.ID) // it can yield at its start
			u.begin(t, u.connect(t, "plain"), isWaiting, dropIt, collection)
		},
		"delete in conflict with a transaction": func(t *testing.T, u *mongoUser, collection string) {
			holder := u.connect(t, "plain")
			first := inTransaction(`{"update": %q, "updates": [{"q": {"_id": 0}, "u": {"v": 1}}], "$db": "shop"}`)
			holder.Run(t, first, collection)
			u.begin(t, u.connect(t, "plain"), `"writeConflicts": {"$gt": 0}`, deleteFirst, collection)

			_, session, _ := strings.Cut(strings.Replace(first, `"startTransaction": true,`, "", 1), `"$db": "shop"`)
			u.begin(t, holder, isScanning, strings.TrimSuffix(slowFind, "}")+session, collection)
		},
	} {
		t.Run(name, func(t *testing.T) {
			u := s.newUser(t)
			collections := []string{s.newCollection(t), s.newCollection(t), s.newCollection(t)}
			for _, collection := range collections {
				chain(t, u, collection)
			}

			u.wantStopped(t)
			for _, collection := range collections {
				s.wantIntact(t, collection)
			}
		})
	}
}

// A server only runs so many operations at once. The cancel must get through, and must not make room for a write.
func (s *mongoSite) testKillOnAFullServer(t *testing.T) {
	const tickets = 5
	setTickets := func(n int) {
		for _, kind := range []string{"Read", "Write"} {
			s.Run(t, `{"setParameter": 1, "storageEngineConcurrent%sTransactions": %d, "$db": "admin"}`, kind, n)
		}
	}

	u, busy, name := s.newUser(t), s.newCollection(t), s.newCollection(t)
	late := u.connect(t, "plain")
	t.Cleanup(func() { setTickets(128) })
	setTickets(tickets)
	for range tickets {
		writer, reader := u.connect(t, "plain"), u.connect(t, "plain")
		u.begin(t, writer, isStuck, stuckUpdate, busy)
		u.begin(t, reader, isStuck, stuckFind, busy)
	}
	for _, c := range u.clients { // an operation can yield its ticket at its start
		u.await(t, `"connectionId": %d, "microsecs_running": {"$gt": 400000}`, c.ID)
	}
	u.begin(t, late, `"currentQueue.name": "execution"`, deleteFirst, name)

	u.wantStopped(t)
	s.wantIntact(t, name)
}

// connectWithOwnTLS has TLS to the server inside the TLS to the agent.
func (s *mongoSite) connectWithOwnTLS(t *testing.T, u *mongoUser) *peers.MongoClient {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(kit.ReadFile(t, s.primary.CA)))
	return logInToMongo(t, tls.Client(s.agent.Dial(t, u.credentials, "plain"), &tls.Config{RootCAs: roots, ServerName: "localhost"}))
}

// The server interrupts a read whose stream ends. In a transaction, that would release the drop behind it.
func (s *mongoSite) testFailedCancelAbortsNoTransaction(t *testing.T) {
	through := func(service string) func(*testing.T, *mongoUser) *peers.MongoClient {
		return func(t *testing.T, u *mongoUser) *peers.MongoClient { return u.connect(t, service) }
	}

	for _, tc := range []struct {
		name, reason string
		connect      func(*testing.T, *mongoUser) *peers.MongoClient
	}{
		{"no login", "add cancel_as", through("no-login")},
		{"wrong password", "password", through("wrong-password")},
		{"own TLS", "its own TLS", s.connectWithOwnTLS},
	} {
		t.Run(tc.name, func(t *testing.T) {
			u, name := s.newUser(t), s.newCollection(t)
			holder := u.begin(t, tc.connect(t, u), isScanning, inTransaction(slowFind), name)
			drop := u.begin(t, tc.connect(t, u), isWaiting, dropIt, name)
			u.wantMayRun(t, tc.reason)

			// The server only looks for a disconnect now and then.
			ops := s.operations(t, `"connectionId": %d`, holder.ID)
			if len(ops) == 0 {
				t.Fatal("the kill aborted the transaction")
			}
			later := ops[0].Document().Lookup("microsecs_running").AsInt64() + 1_000_000
			kit.Eventually(t, "the transaction continues or ends", func() bool {
				return len(s.operations(t, `"connectionId": %d, "microsecs_running": {"$lt": %d}`, holder.ID, later)) == 0
			})
			if !s.isBusy(t, drop) {
				t.Fatal("the kill released the drop")
			}

			// The agent is still listening, so it notices when an administrator stops them.
			s.stop(t, `"connectionId": %d`, drop.ID)
			s.stop(t, `"connectionId": %d`, holder.ID)
			killUntilVerified(t, s.agent, u.session)
			s.wantIntact(t, name)
		})
	}

	t.Run("a plain read holds no lock", func(t *testing.T) {
		u, name := s.newUser(t), s.newCollection(t)
		reader := u.begin(t, u.connect(t, "no-login"), isStuck, stuckFind, name)
		s.Run(t, dropIt, name)

		s.agent.KillJSON(t, u.session)
		kit.Eventually(t, "the server interrupts the read", func() bool { return !s.isBusy(t, reader) })
		killUntilVerified(t, s.agent, u.session)
	})
}

// An idle transaction belongs to its server session, so the kill must leave it and whatever waits for it alone.
func (s *mongoSite) testIdleConnections(t *testing.T) {
	u, colleague, name := s.newUser(t), s.newUser(t), s.newCollection(t)
	u.connect(t, "no-login")
	s.connectWithOwnTLS(t, u)
	u.connect(t, "plain").Run(t, inTransaction(`{"insert": %q, "documents": [{}], "$db": "shop"}`), name)
	drop := colleague.begin(t, colleague.connect(t, "plain"), isWaiting, dropIt, name)

	u.wantStopped(t)
	if !s.isBusy(t, drop) {
		t.Error("the kill aborted an idle transaction")
	}
}

func (s *mongoSite) testUnacknowledgedWritesOutliveTheClient(t *testing.T) {
	const writes = 500
	name := s.newCollection(t)
	c := s.newUser(t).connect(t, "plain")

	insert := peers.MongoRequest(t, peers.MongoUnacknowledged, `{"insert": %q, "documents": [{}], "$db": "shop"}`, name)
	for range writes {
		kit.Must(c.Write(insert))(t)
	}
	kit.Check(t, c.Close())
	kit.Eventually(t, "all writes arrive", func() bool { return s.count(t, name) == mongoDocuments+writes })
}

func TestMongoDBRestart(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	server := peers.StandaloneMongoDB(t)
	a := harness.Start(t, harness.Config{Extra: harness.SlowHandshakes,
		Services: mongoService("shop", server.Addr, cancelAs(t, peers.Canceller))})

	view := mongoView{server.Admin(t)}
	u, name := newMongoUser(t, a, view), view.newCollection(t)
	view.Run(t, `{"fsync": 1, "$db": "admin"}`)
	former := u.connect(t, "shop")
	former.Send(t, slowUpdate, name)
	view.await(t, `"connectionId": %d`, former.ID)

	// The new process issues the same IDs again, so the user's old one now belongs to somebody else.
	server.Restart(t)
	view = mongoView{server.Admin(t)}
	colleague := newMongoUser(t, a, view)
	for c := view.MongoClient; c.ID < former.ID; {
		c = colleague.begin(t, server.Admin(t), isScanning, slowUpdate, name)
	}

	killUntilVerified(t, a, u.session)
	for _, c := range colleague.clients {
		if !view.isBusy(t, c) {
			t.Errorf("the kill stopped connection %d of the new process", c.ID)
		}
	}

	again := newMongoUser(t, a, view)
	again.begin(t, again.connect(t, "shop"), isScanning, slowDelete, view.newCollection(t))
	again.wantStopped(t)
}

// After a killOp, mongos no longer lists an operation that its shards continue.
func TestMongos(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	router, shard := peers.ShardedMongoDB(t)
	a := harness.Start(t, harness.Config{Extra: harness.SlowHandshakes,
		Services: mongoService("shop", router.Addr, cancelAs(t, peers.Canceller))})

	idle := newMongoUser(t, a, mongoView{shard.Admin(t)})
	idle.connect(t, "shop")
	idle.wantStopped(t)

	atRouter := mongoView{router.Admin(t)}
	u, name := newMongoUser(t, a, mongoView{shard.Admin(t)}), atRouter.newCollection(t)
	u.connect(t, "shop").Send(t, slowDelete, name)
	u.await(t, `"ns": "shop.%s", %s`, name, isScanning)
	u.wantMayRun(t, "mongos")

	local := atRouter.Run(t, `{"aggregate": 1, "cursor": {}, "$db": "admin",
		"pipeline": [{"$currentOp": {"allUsers": true, "localOps": true}}, {"$match": {"command.delete": %q}}]}`, name)
	if op := local.Lookup("cursor", "firstBatch", "0"); op.IsZero() || !op.Document().Lookup("killPending").IsZero() {
		t.Errorf("the agent stopped the operation at the router: %s", local)
	}

	u.stop(t, `"ns": "shop.%s"`, name)
	killUntilVerified(t, a, u.session)
}
