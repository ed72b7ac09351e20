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
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/test/internal/harness"
)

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
}

// open connects to a node's service and sends a request every interval. With interval 0 it sends only one.
func (n *node) open(t *testing.T, creds harness.Credentials, interval time.Duration) (*stream, error) {
	t.Helper()
	tcp, err := n.Host.Dial("", fmt.Sprintf("%s:%d", n.Addr, harness.ServicePort), harness.Timeout)
	if err != nil {
		return nil, err
	}
	s := &stream{node: n, conn: tls.Client(tcp, creds.TLS(t, "")), ended: make(chan struct{})}
	if err := s.ask(); err != nil {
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

func (s *stream) ask() error {
	if err := s.conn.SetDeadline(time.Now().Add(harness.Timeout)); err != nil {
		return err
	}
	if _, err := s.conn.Write([]byte("ping")); err != nil {
		return err
	}
	_, err := io.ReadFull(s.conn, make([]byte, 4))
	return err
}

func (s *stream) run(interval time.Duration) {
	defer close(s.ended)
	defer func() { s.at = hostclock.Clock{}.Boot() }()
	for interval > 0 {
		if s.ask() != nil {
			return
		}
		time.Sleep(interval)
	}
	_ = s.conn.SetDeadline(time.Time{})
	_, _ = s.conn.Read(make([]byte, 1)) // returns only at the end
}

// mustEnd waits for the end of the stream and returns its time.
func (s *stream) mustEnd(t *testing.T) session.Instant {
	t.Helper()
	select {
	case <-s.ended:
	case <-time.After(harness.Timeout):
		t.Fatalf("a connection through %s does not end", s.node.Name)
	}
	return s.at
}

func (s *stream) live() bool {
	select {
	case <-s.ended:
		return false
	default:
		return true
	}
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
		if s, err := n.open(t, creds, 0); err == nil {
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
