// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"slices"
)

// load is one kind of work for the subjects, with its rows in the table.
type load struct {
	name      string
	about     string   // printed above the rows
	peers     []string // the subjects that do the same job, besides ours
	protocol  string   // of the agent's service
	tunnel    bool     // see setup
	connector bool     // see setup
	ends      bool     // see setup
	isNew     bool     // the other build can't take it
	metrics   []metric
	// upstream starts the server behind the subject, and notes its address in the setup.
	upstream func(context.Context, *setup) (stop func(), err error)
	take     func(*trial) error
}

func (l load) String() string { return l.name }

// subjectsAmong returns the subjects that take the load.
func (l load) subjectsAmong(all []subject) []subject {
	return slices.DeleteFunc(slices.Clone(all), func(s subject) bool {
		return (!s.ours && !slices.Contains(l.peers, s.name)) || (l.isNew && s.name == otherBuild)
	})
}

// method is printed above all tables.
const method = `The agent has a provider, writes its audit trail, and logs to a file at the default level.
HAProxy and nginx log one line for each TCP connection to a file. CPU time and memory include all processes.
Unless noted: TLS 1.3 with X25519 and client certificates, and a plain upstream. Nobody resumes TLS sessions.
The peers check an authority's signature on the client's certificate; the agent looks its key up and evaluates a policy.
Values are medians of the rounds.
A ratio is the median of each round's ratio to the better peer, with the lowest and the highest in brackets.`

var proxies = []string{haproxy, nginx}

var loads = append(endLoads(), relayLoads...)

var relayLoads = []load{
	{name: "idle", about: "connections that have had one request, on a new process",
		peers: proxies, protocol: "tcp", upstream: startEcho, take: takeIdle,
		metrics: []metric{{name: idleName, goal: 0.3}}},
	{name: "new", about: "connections with one request each",
		peers: proxies, protocol: "tcp", upstream: startEcho, take: takeNew,
		metrics: []metric{{name: newName, goal: 0.8}, {name: newRateName, more: true, goal: 1}}},
	{name: "new-pq", about: "the same with X25519MLKEM768, the agent's default; the peers' figures are for X25519",
		protocol: "tcp", upstream: startEcho, take: takeNewPostQuantum,
		metrics: []metric{{name: postQuantumName, peersRow: newName}}},
	{name: "bulk", about: "one connection",
		peers: proxies, protocol: "tcp", upstream: startEcho, take: takeBulk, metrics: bulkMetrics},
	{name: "requests", about: "64 bytes each way, one request at a time on each connection",
		peers: proxies, protocol: "tcp", upstream: startEcho, take: takeRequests, metrics: requestMetrics(requestConns)},
	{name: "redis", about: "redis-benchmark --tls, GET on 32 connections; the agent has protocol: redis",
		peers: proxies, protocol: "redis", upstream: startRedis, take: takeRedis, metrics: redisMetrics},
	{name: "postgres", about: "pgbench with 8 clients; only the CPU time with the server compares like work.\n" +
		"The agent and PgBouncer (without pooling) terminate TLS. For the others, PostgreSQL does (with P-256)",
		peers: []string{haproxy, nginx, pgbouncer}, protocol: "postgres", upstream: startPostgres,
		take: takePostgres(""), metrics: pgbenchMetrics("")},
	{name: "postgres-tls", about: "the same with a second TLS connection to the server, whose certificate neither checks.\n" +
		"That is the agent's default for a server on another host",
		peers: []string{pgbouncer}, protocol: "postgres", isNew: true, upstream: startRemotePostgres,
		take: takePostgres("TLS, "), metrics: pgbenchMetrics("TLS, ")},
	{name: "accounts", about: "pgbench -S -C with 8 clients: a certificate account, and the client's own SCRAM login.\n" +
		"Both go through one agent with upstream_tls. The server has the settings of curfew authority show",
		protocol: "postgres", upstream: startPostgresWithAccount, take: takeAccounts,
		metrics: accountMetrics},
	{name: "tunnel", about: "curfew up and the agent, beside ssh -L and sshd with AES-128-GCM; CPU time of both ends",
		peers: []string{ssh}, protocol: "tcp", tunnel: true, upstream: startEcho,
		take: takeTunnel("tunnel: "), metrics: tunnelMetrics("tunnel: ", 0)},
	{name: "tunnel-idle", about: "the memory of curfew up alone, for connections that have carried data each way (500 of each kind)",
		protocol: "tcp", tunnel: true, upstream: startEcho, take: takeTunnelIdle, metrics: tunnelIdleMetrics()},
	{name: "connector", about: "the agent and a connector, beside sshd and ssh -R. Only the agent's clients use TLS",
		peers: []string{ssh}, protocol: "tcp", connector: true, upstream: startEcho,
		take: takeTunnel("connector: "), metrics: tunnelMetrics("connector: ", 1)},
	{name: "whole-way", about: "curfew up, the agent and a connector, beside ssh -L, sshd and ssh -R",
		peers: []string{ssh}, protocol: "tcp", tunnel: true, connector: true, upstream: startEcho,
		take: takeTunnel("whole way: "), metrics: tunnelMetrics("whole way: ", 1)},
	{name: "rest", about: "a single agent with one session and no connections",
		protocol: "tcp", upstream: startEcho, take: takeRest,
		metrics: []metric{{name: restName, most: 0.3}}},
	{name: "growth", about: "a new agent opens and holds few connections, then ten times as many (900 and 9,000 by default)",
		protocol: "tcp", upstream: startEcho, take: takeGrowth, metrics: growthMetrics()},
	{name: "web", about: "the cookie of a real sign-in, beside nginx with auth_request and without an access log",
		peers: []string{nginx}, protocol: "http", upstream: startWebUpstreams, take: takeWeb, metrics: webMetrics()},
}
