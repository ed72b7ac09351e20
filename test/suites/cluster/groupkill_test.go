// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// A kill of 512 or more sessions takes the short cut in agent/cluster/replication/bulk.go. In spite of packet loss, it ends the
// group's connections on all nodes, counts them all, and spares other users. The other nodes have stored the ends.
func TestKillOfALargeGroup(t *testing.T) {
	t.Parallel()
	const group, unconnected = "contractors", 600
	r := newRig(t, harness.ClusterConfig{Nodes: 3, Cluster: ", start_alone: true"})
	killer, restarted := r.nodes[0], r.nodes[2]
	r.createMembers(t, group, unconnected)
	var members []harness.Credentials
	var doomed []*stream
	for i, n := range r.nodes {
		_, creds := n.CreateSession(t, fmt.Sprint("connected-", i), time.Hour, "--group", group)
		members, doomed = append(members, creds), append(doomed, r.openAll(t, creds, 0)...)
	}
	_, outsider := restarted.CreateSession(t, "outsider", time.Hour, "--group", "staff")
	spared := r.holdAll(t, outsider)
	r.waitSessions(t, unconnected+len(members)+1)

	kit.Check(t, netfault.Lose(r.Net, 20))
	out := killer.MustCurfew(t, "kill", "--group", group, "-v", "--wait", harness.Timeout.String()).Stdout
	r.checkKillReport(t, out, unconnected+len(members), len(members))
	for _, s := range doomed {
		s.mustEnd(t)
	}
	mustAnswer(t, "the outsider", spared)
	onlyOutsiderIsLeft := func() {
		t.Helper()
		for _, n := range r.nodes {
			if live := n.liveSessions(t); len(live) != 1 || live[0].Identity.Subject != "outsider" {
				t.Fatalf("%s has %d live sessions, want only the outsider's", r.place(n.Name), len(live))
			}
		}
		for _, creds := range members {
			r.refused(t, creds)
		}
		r.holdAll(t, outsider) // the nodes do not just refuse everybody
	}
	onlyOutsiderIsLeft()

	// The node crashes and starts alone, so it can know the ends only from its own disk.
	kit.Check(t, netfault.Lose(r.Net, 0))
	restarted.Kill(t)
	kit.Check(t, netfault.Cut(r.Net, 2))
	restarted.Run(t)
	onlyOutsiderIsLeft()
	kit.Check(t, netfault.Mend(r.Net, 2))
	r.waitJoined(t)
	onlyOutsiderIsLeft()
}

// createMembers creates sessions in a group, spread over all nodes. Their keys are random, so they cannot connect.
func (r *rig) createMembers(t *testing.T, group string, sessions int) {
	t.Helper()
	const clients = 30 // a node stores concurrent requests together
	creating, ctx := errgroup.WithContext(t.Context())
	for first := range clients {
		creating.Go(func() error {
			c := control.NewClient(r.nodes[first%len(r.nodes)].Socket)
			for i := first; i < sessions; i += clients {
				req := api.CreateSessionRequest{
					Subject: fmt.Sprint("member-", i), Groups: []string{group}, TTL: api.Seconds(time.Hour)}
				_, _ = rand.Read(req.Key[:]) // never fails
				if _, err := c.CreateSession(ctx, req); err != nil {
					return fmt.Errorf("create session %d: %w", i, err)
				}
			}
			return nil
		})
	}
	kit.Check(t, creating.Wait())
}

// liveSessions returns the live sessions that a node knows.
func (n *node) liveSessions(t *testing.T) (list []api.SessionInfo) {
	t.Helper()
	kit.Check(t, json.Unmarshal([]byte(n.MustCurfew(t, "sessions", "-o", "json").Stdout), &list))
	return list
}

// waitSessions waits until every node knows this number of live sessions.
func (r *rig) waitSessions(t *testing.T, want int) {
	t.Helper()
	for _, n := range r.nodes {
		harness.Eventually(t, r.place(n.Name)+" to know all sessions", func() error {
			if have := len(n.liveSessions(t)); have != want {
				return fmt.Errorf("%d of %d", have, want)
			}
			return nil
		})
	}
}

var killSummary = regexp.MustCompile(`(\d+) sessions and (\d+) connections ended for .* on \d+ nodes in .*\n\z`)

// checkKillReport checks the output of kill --verbose: the verdict counts the connections of all nodes, and each node has
// verified its part. A connection counts as gone if the periodic sweep has destroyed it first.
func (r *rig) checkKillReport(t *testing.T, out string, sessions, connectionsPerNode int) {
	t.Helper()
	number := func(digits string) int {
		n, _ := strconv.Atoi(digits) // the expressions match only digits
		return n
	}
	connections := connectionsPerNode * len(r.nodes)
	m := killSummary.FindStringSubmatch(out)
	if m == nil || number(m[1]) != sessions || number(m[2]) != connections {
		t.Errorf("want a summary with %d sessions and %d connections:\n%s", sessions, connections, out)
	}
	for _, n := range r.nodes {
		// The columns are NODE, STATE, AFTER, DESTROYED, GONE, LEFT, TOOK and CHECK.
		row := regexp.MustCompile(`(?m)^` + n.Name + ` +acknowledged +\S+ +(\d+) +(\d+) +0 +\S+ +none left$`)
		if m := row.FindStringSubmatch(out); m == nil || number(m[1])+number(m[2]) != connectionsPerNode {
			t.Errorf("want %s to verify the end of %d connections:\n%s", n.Name, connectionsPerNode, out)
		}
	}
}

// holdAll opens a connection at each node. Unlike those of openAll, nothing reads them, so mustAnswer can use them.
func (r *rig) holdAll(t *testing.T, creds harness.Credentials) (all []*stream) {
	t.Helper()
	for _, n := range r.nodes {
		tcp := kit.Must(n.Host.Dial("", n.ServiceAddr(), harness.Timeout))(t)
		t.Cleanup(func() { _ = tcp.Close() })
		all = append(all, &stream{node: n, conn: tls.Client(tcp, creds.TLS(t, ""))})
	}
	mustAnswer(t, "a live session", all)
	return all
}

// mustAnswer checks that a user's connections from holdAll carry a request and its answer.
func mustAnswer(t *testing.T, user string, held []*stream) {
	t.Helper()
	for _, s := range held {
		if err := probe.Echo(s.conn); err != nil {
			t.Fatalf("the connection of %s through %s does not answer: %v", user, s.node.Name, err)
		}
	}
}
