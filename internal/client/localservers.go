// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"sync"
	"syscall"
	"time"
)

// A local port must not take localhost from a server on the user's computer: her local migrations would then reach
// the service behind Curfew.

// usualServers has the ports at which servers listen by default, if developers often run them.
var usualServers = map[int]string{
	22: "SSH", 1433: "SQL Server", 1521: "Oracle", 1883: "MQTT", 2379: "etcd", 3306: "MySQL", 5432: "PostgreSQL",
	5672: "RabbitMQ", 6379: "Redis", 6432: "PgBouncer", 6443: "Kubernetes", 8123: "ClickHouse", 9042: "Cassandra",
	9092: "Kafka", 9200: "Elasticsearch", 11211: "Memcached", 25672: "RabbitMQ", 26257: "CockroachDB",
	26379: "Redis Sentinel", 27017: "MongoDB", 27018: "MongoDB", 27019: "MongoDB", 28015: "RethinkDB", 29092: "Kafka",
}

// UsualPortWarning returns a warning if a user has chosen a server's usual port for a service, and otherwise "". The
// server can start later, so it does not matter whether one runs now.
func UsualPortWarning(service string, port int) string {
	server := usualServers[port]
	if server == "" {
		return ""
	}
	return fmt.Sprintf("%d is the default port for %s, so programs that expect a local server will reach %s "+
		"instead; choose another port if you ever run one", port, server, service)
}

// wildcardsAge is how long a list of listeners is used. `curfew up` can open a thousand ports at once.
const wildcardsAge = time.Second

// wildcardGuard refuses ports at which a program listens on all addresses. macOS and Windows would let 127.0.0.1 be
// bound beside that listener, and prefer it. It is safe for concurrent use.
type wildcardGuard struct {
	list func() (map[int]bool, error) // nil if the system refuses such ports itself

	mu     sync.Mutex // guards the fields below; callers wait for one list
	listed time.Time
	ports  map[int]bool
	err    error
}

var wildcards = &wildcardGuard{list: listWildcards}

// check returns an error if a port must not be opened. It never connects: that server may be anything.
func (g *wildcardGuard) check(port int) error {
	if g.list == nil || port == 0 {
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.listed) > wildcardsAge {
		g.ports, g.err = g.list()
		g.listed = time.Now()
	}

	switch {
	case g.ports[port]:
		return fmt.Errorf("another program is listening on port %d on all addresses: %w", port, syscall.EADDRINUSE)
	case g.err != nil && usualServers[port] != "": // other ports are too unlikely to be worth all access
		return fmt.Errorf("check for a local %s on port %d: %w", usualServers[port], port, g.err)
	}
	return nil
}
