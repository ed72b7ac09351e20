// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package cluster tests clusters of real agents. Each agent has a network namespace of its own on one switch. Tests can lose packets
// and disconnect hosts. All agents share CLOCK_BOOTTIME, so tests can compare their times.
package cluster

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// patiently is for an order that all nodes can confirm. On a slow computer, they can miss the default of a few seconds.
var patiently = "--wait=" + harness.Timeout.String()

// rig is a cluster with an echo service at each node.
type rig struct {
	*harness.Cluster
	nodes []*node
}

// node is an agent on a host.
type node struct{ *harness.Node }

// newRig starts a cluster and waits until every node sees all others.
func newRig(t *testing.T, c harness.ClusterConfig) *rig {
	t.Helper()
	r := &rig{Cluster: harness.StartCluster(t, c)}
	for _, n := range r.Nodes {
		r.nodes = append(r.nodes, &node{n})
	}
	return r
}

// waitJoined waits until the nodes see each other and have compared sessions. Without nodes it waits for all.
func (r *rig) waitJoined(t *testing.T, nodes ...*node) {
	t.Helper()
	all := r.Nodes
	if nodes != nil {
		all = nil
	}
	for _, n := range nodes {
		all = append(all, n.Node)
	}
	r.WaitJoined(t, all...)
}

// stream is a client's connection through a node. The client sends requests until the connection ends.
type stream struct {
	node  *node
	conn  *tls.Conn
	ended chan struct{}   // closed at the end
	at    session.Instant // time of the end; valid once ended is closed
	err   error           // of the last read or write; valid once ended is closed

	isQuiet bool
	worked  atomic.Int64 // a session.Instant: when the last answered request was sent, or a quiet stream got an answer
}

// open connects to a node's service and sends a request every interval. With interval 0 it sends only one.
func (n *node) open(t *testing.T, creds harness.Credentials, interval time.Duration) (*stream, error) {
	t.Helper()
	tcp, err := n.Host.Dial("", n.ServiceAddr(), harness.Timeout)
	if err != nil {
		return nil, err
	}
	s := &stream{node: n, conn: tls.Client(tcp, creds.TLS(t, "")), ended: make(chan struct{}), isQuiet: interval == 0}
	if err := probe.Exchange(s.conn, "ping"); err != nil {
		_ = tcp.Close() // the first error is more useful
		return nil, err
	}
	var done sync.WaitGroup
	done.Go(func() { s.run(interval) })
	t.Cleanup(func() { _ = tcp.Close(); done.Wait() })
	return s, nil
}

func (n *node) mustOpen(t *testing.T, creds harness.Credentials, interval time.Duration) *stream {
	t.Helper()
	s, err := n.open(t, creds, interval)
	if err != nil {
		t.Fatalf("%s refuses: %v\n%s", n.Name, err, n.Log())
	}
	return s
}

func (s *stream) run(interval time.Duration) {
	defer close(s.ended)
	defer func() { s.at = hostclock.Clock{}.Boot() }()

	for !s.isQuiet {
		sent := hostclock.Clock{}.Boot()
		if s.err = probe.Echo(s.conn); s.err != nil {
			return
		}
		s.worked.Store(int64(sent))
		time.Sleep(interval)
	}

	_ = s.conn.SetDeadline(time.Time{})
	for {
		if _, s.err = s.conn.Read(make([]byte, 1)); s.err != nil {
			return
		}
		s.worked.Store(int64(hostclock.Clock{}.Boot()))
	}
}

// mustEnd waits for the end of the stream and returns its time.
func (s *stream) mustEnd(t *testing.T) session.Instant {
	t.Helper()
	select {
	case <-s.ended:
	case <-time.After(harness.Timeout):
		t.Fatalf("a connection through %s does not end", s.node.Name)
	}

	if probe.StateOf(s.err) != probe.Ended {
		t.Fatalf("a connection through %s hangs: %v", s.node.Name, s.err)
	}
	return s.at
}

func (s *stream) lastWorked() session.Instant { return session.Instant(s.worked.Load()) }

// live reports whether the stream gets another answer. A hang fails the test.
func (s *stream) live(t *testing.T) bool {
	t.Helper()

	asked := hostclock.Clock{}.Boot()
	if s.isQuiet {
		_, _ = io.WriteString(s.conn, "x") // the read fails, too
	}

	kit.Eventually(t, "an answer or an end at "+s.node.Name, func() bool {
		select {
		case <-s.ended:
			return probe.IsEnd(t, s.err)
		default:
			return s.lastWorked() > asked
		}
	})
	return s.lastWorked() > asked
}

// openAll opens a stream at each node.
func (r *rig) openAll(t *testing.T, creds harness.Credentials, interval time.Duration) []*stream {
	t.Helper()
	var all []*stream
	for _, n := range r.nodes {
		all = append(all, n.mustOpen(t, creds, interval))
	}
	return all
}

// refused checks that every node refuses the credentials.
func (r *rig) refused(t *testing.T, creds harness.Credentials) {
	t.Helper()
	for _, n := range r.nodes {
		if s, err := n.open(t, creds, 0); !probe.IsEnd(t, err) {
			_ = s.conn.Close()
			t.Errorf("%s accepts a session that has ended", n.Name)
		}
	}
}

// events returns a node's events of one type.
func (n *node) events(t *testing.T, kind string) []api.Event {
	t.Helper()
	var list []api.Event
	dec := json.NewDecoder(strings.NewReader(n.MustCurfew(t, "events", "-o", "json").Stdout))
	for {
		var e api.Event
		if err := dec.Decode(&e); errors.Is(err, io.EOF) {
			return list
		} else if err != nil {
			t.Fatal(err)
		}
		if e.Type == kind {
			list = append(list, e)
		}
	}
}

// place returns the position of a node in the cluster, because names are random.
func (r *rig) place(name string) string {
	for i, n := range r.nodes {
		if n.Name == name {
			return fmt.Sprint("node ", i+1)
		}
	}
	return name
}
