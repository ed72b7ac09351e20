// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"net"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// mongoPrograms has mongod and mongos from conda-forge: see test/kit/scripts/setup.sh.
const mongoPrograms = "/opt/curfew-test-tunnels/bin/"

// MongoDB is a mongod or a mongos as a Database. Its users are Admin, Alice, and Canceller, all in the admin database.
type MongoDB struct {
	Database

	dir     serverDir
	program string
	args    []string
	process *Process
}

// StandaloneMongoDB starts a mongod that belongs to no replica set.
func StandaloneMongoDB(t testing.TB) *MongoDB {
	t.Helper()
	m := launchMongod(t)
	m.createUsers(t)
	return m
}

// MongoDBReplicaSet starts a replica set with two members, whose roles never change.
func MongoDBReplicaSet(t testing.TB) (primary, secondary *MongoDB) {
	t.Helper()
	primary = launchMongod(t, "--replSet", "shop")
	secondary = launchMongod(t, "--replSet", "shop")
	primary.initiate(t, "shop")
	primary.createUsers(t)

	// A set that starts with two members would wait ten seconds for its first election.
	secondary.process.WaitDial(t, secondary.Addr)
	admin := primary.Admin(t)
	admin.Run(t, `{"replSetReconfig": {"_id": "shop", "version": 2, "settings": {"heartbeatIntervalMillis": 500},
		"members": [{"_id": 0, "host": %q}, {"_id": 1, "host": %q, "priority": 0, "votes": 0}]}, "$db": "admin"}`,
		primary.Addr, secondary.Addr)

	// The secondary can't check a login until it has copied the users.
	admin.Run(t, `{"insert": "ready", "documents": [{}], "writeConcern": {"w": 2}, "$db": "shop"}`)
	watcher := secondary.dial(t)
	kit.Eventually(t, "the secondary is ready", func() bool { return watcher.Hello(t).Lookup("secondary").Boolean() })
	return primary, secondary
}

// ShardedMongoDB starts a mongos in front of one shard, which is also the config server.
func ShardedMongoDB(t testing.TB) (router, shard *MongoDB) {
	t.Helper()
	shard = launchMongod(t, "--replSet", "config", "--configsvr")
	shard.initiate(t, "config")
	shard.createUsers(t)

	router = launchMongo(t, "mongos", "--configdb", "config/"+shard.Addr)
	router.Admin(t).Run(t, `{"transitionFromDedicatedConfigServer": 1, "$db": "admin"}`)
	return router, shard
}

func launchMongod(t testing.TB, args ...string) *MongoDB {
	t.Helper()

	// By default, the number of concurrent operations depends on the processors and the load.
	return launchMongo(t, "mongod", append(args, "--dbpath", ".", "--wiredTigerCacheSizeGB", "2",
		"--setParameter", "storageEngineConcurrencyAdjustmentAlgorithm=fixedConcurrentTransactions")...)
}

func launchMongo(t testing.TB, program string, args ...string) *MongoDB {
	t.Helper()
	m := &MongoDB{program: Find(t, mongoPrograms+program), dir: newServerDir(t, "root")}
	port := FreePort(t)
	_, _, ca := m.dir.certificate(t)
	m.Database = Database{Addr: loopback(port), TLSAddr: loopback(port), CA: ca}

	pair := m.dir.write(t, "pair.pem", m.dir.read(t, "tls.pem")+m.dir.read(t, "tls.key"))
	clusterKey := m.dir.write(t, "cluster.key", "sharedByAllMembers") // it also turns on authentication
	kit.Check(t, os.Chmod(clusterKey, 0o600))

	m.args = slices.Concat(args, []string{"--port", strconv.Itoa(port), "--bind_ip", "127.0.0.1", "--nounixsocket",
		"--keyFile", clusterKey, "--tlsMode", "allowTLS", "--tlsCertificateKeyFile", pair, "--tlsCAFile", ca,
		"--tlsAllowConnectionsWithoutCertificates", "--logpath", "log", "--logappend",
		"--setParameter", "diagnosticDataCollectionEnabled=false"})
	m.process = Start(t, m.dir.command(m.program, m.args...))
	return m
}

// Restart crashes the server and starts it again.
func (m *MongoDB) Restart(t testing.TB) {
	t.Helper()
	kit.Check(t, m.process.Process.Kill())
	<-m.process.Exited()

	m.process = Start(t, m.dir.command(m.program, m.args...))
	m.process.WaitDial(t, m.Addr)
}

func (m *MongoDB) dial(t testing.TB) *MongoClient {
	t.Helper()
	m.process.WaitDial(t, m.Addr)
	conn := kit.Must(net.Dial("tcp", m.Addr))(t)
	t.Cleanup(func() { conn.Close() })
	return &MongoClient{Conn: conn}
}

// Admin returns a new direct connection as Admin.
func (m *MongoDB) Admin(t testing.TB) *MongoClient {
	t.Helper()
	c := m.dial(t)
	c.Hello(t)
	c.LogIn(t, Admin)
	return c
}

// initiate makes the server the primary of a new replica set.
func (m *MongoDB) initiate(t testing.TB, name string) {
	t.Helper()
	c := m.dial(t)
	c.Run(t, `{"replSetInitiate": {"_id": %q, "members": [{"_id": 0, "host": %q}]}, "$db": "admin"}`, name, m.Addr)
	kit.Eventually(t, "a primary", func() bool { return c.Hello(t).Lookup("isWritablePrimary").Boolean() })
}

// createUsers relies on the localhost exception, which allows the first user without a login.
func (m *MongoDB) createUsers(t testing.TB) {
	t.Helper()
	c := m.dial(t)
	createUser := func(a Account, role string) {
		c.Run(t, `{"createUser": %q, "pwd": %q, "roles": [%q], "$db": "admin"}`, a.User, a.Password, role)
	}

	createUser(Admin, "root")
	c.LogIn(t, Admin)
	c.Run(t, `{"createRole": "curfew", "roles": [], "$db": "admin",
		"privileges": [{"resource": {"cluster": true}, "actions": ["inprog", "killop"]}]}`)
	createUser(Canceller, "curfew")
	createUser(Alice, "readWriteAnyDatabase")
}
