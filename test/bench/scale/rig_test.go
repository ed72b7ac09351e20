// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scale

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// rig is the measured cluster.
type rig struct {
	*harness.Cluster
	b    *testing.B
	ctx  context.Context // limits the whole benchmark
	live int             // number of live sessions
	out  *table
}

// creators is the number of clients per node that create sessions at the same time.
const creators = 64

// create creates n sessions at each node, with random keys. Half of them have an idle timeout. edit can change each request.
func (r *rig) create(n int, edit func(i int, req *api.CreateSessionRequest)) {
	r.b.Helper()
	group, ctx := errgroup.WithContext(r.ctx)
	for at, node := range r.Nodes {
		for worker := range creators {
			group.Go(func() error {
				c := control.NewClient(node.Socket) // one per creator, because a client keeps only two connections open
				for i := worker; i < n; i += creators {
					req := request(fmt.Sprintf("user-%d-%d", at, i))
					if i%2 == 0 {
						req.Idle = api.Seconds(idleTimeout)
					}
					if edit != nil {
						edit(i, &req)
					}
					if _, err := c.CreateSession(ctx, req); err != nil {
						return fmt.Errorf("%s: create session %d: %w", node.Name, i, err)
					}
				}
				return nil
			})
		}
	}
	kit.Check(r.b, group.Wait())
	r.live += n * len(r.Nodes)
}

func request(subject string) api.CreateSessionRequest {
	req := api.CreateSessionRequest{Subject: subject, TTL: api.Seconds(lifetime)}
	_, _ = rand.Read(req.Key[:]) // never fails
	return req
}

// known returns the number of live sessions that a node knows.
func known(ctx context.Context, n *harness.Node) (int, error) {
	info, err := n.Control.Nodes(ctx)
	if err != nil {
		return 0, err
	}
	for _, x := range info.Nodes {
		if x.Self {
			return x.Sessions, nil
		}
	}
	return 0, errors.New("the node does not see itself")
}

// waitKnown waits until the nodes know all sessions.
func (r *rig) waitKnown(nodes ...*harness.Node) {
	r.b.Helper()
	for _, n := range nodes {
		r.wait(n.Name+" to know all sessions", func() error {
			have, err := known(r.ctx, n)
			if err == nil && have != r.live {
				err = fmt.Errorf("%d of %d", have, r.live)
			}
			return err
		})
	}
}

// wait waits until f returns nil. It fails when the time for the benchmark is over.
func (r *rig) wait(what string, f func() error) {
	r.b.Helper()
	for {
		err := f()
		if err == nil {
			return
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-r.ctx.Done():
			r.b.Fatalf("out of time waiting for %s: %v", what, err)
		}
	}
}

// admit creates a session for a new client at a node. edit can change the request and may be nil.
func admit(ctx context.Context, at *harness.Node, subject string, edit func(*api.CreateSessionRequest)) (session.ID, tls.Certificate, error) {
	cert, err := selfsigned.Client()
	if err != nil {
		return session.ID{}, tls.Certificate{}, err
	}
	req := request(subject)
	req.Key = session.KeyOf(cert.Leaf)
	if edit != nil {
		edit(&req)
	}
	made, err := at.Control.CreateSession(ctx, req)
	return made.Session.ID, cert, err
}

// dial connects a client through a node and sends one request.
func dial(n *harness.Node, cert tls.Certificate) (net.Conn, error) {
	tcp, err := n.Host.Dial("", n.ServiceAddr(), harness.Timeout)
	if err != nil {
		return nil, err
	}
	c := tls.Client(tcp, &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS13,
		InsecureSkipVerify: true}) // the server name is that of a service
	if err := probe.Exchange(c, "ping"); err != nil {
		_ = tcp.Close() // the first error is more useful
		return nil, fmt.Errorf("through %s: %w", n.Name, err)
	}
	return c, nil
}
