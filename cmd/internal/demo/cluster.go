// SPDX-License-Identifier: Apache-2.0

//go:build linux

package demo

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/cmd/client"
	"github.com/curfew-proxy/curfew/internal/network"
)

// clusterSize is the number of agents in the cluster.
const clusterSize = 3

// cluster has agents in network namespaces of their own, or all on this host if it allows no namespaces.
type cluster struct {
	network  *network.Network // nil: all agents run on this host
	mode     mode
	upstream *upstream
	members  []*member
	cancel   context.CancelFunc
}

// member is one agent of a cluster.
type member struct {
	*agent
	name    string
	host    *network.Host // nil: this host
	service string        // host:port
}

// startCluster starts the agents one after the other. Each joins with a token of the first.
func startCluster(ctx context.Context, program string, how mode) (_ *cluster, err error) {
	s := &cluster{mode: how}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.stop())
		}
	}()
	var hub *network.Host
	address := "127.0.0.1"
	if s.network, err = network.NewNetwork(clusterSize); err == nil {
		hub, address = s.network.Switch, s.network.SwitchAddr()
	}
	if s.upstream, err = newUpstream(hub, address); err != nil {
		return s, err
	}
	ctx, s.cancel = context.WithCancel(ctx)
	go func() { _ = s.upstream.run(ctx) }() // ends with the listener; stop waits for its streams
	for i := range clusterSize {
		m, err := s.newMember(program, i)
		if err != nil {
			return s, err
		}
		s.members = append(s.members, m)
		var join []string
		if i > 0 {
			token, err := s.members[0].control.ClusterToken(ctx, api.TokenRequest{})
			if err != nil {
				return s, err
			}
			if err := os.WriteFile(m.path("token"), []byte(token.Token), 0o600); err != nil {
				return s, err
			}
			join = []string{"--join-file", m.path("token")}
		}
		if err := m.start(ctx, m.host, join...); err != nil {
			return s, err
		}
	}
	return s, nil
}

// newMember configures member i.
func (s *cluster) newMember(program string, i int) (*member, error) {
	dir, err := newDir()
	if err != nil {
		return nil, err
	}
	m := &member{agent: newAgent(program, dir, s.mode), name: fmt.Sprintf("%s-%d", instance, i+1)}
	addrs := []string{"", "", ""} // gateway, service, cluster
	if s.network != nil {
		m.host = s.network.Hosts[i]
		for j, port := range []string{"8443", "9000", "7946"} {
			addrs[j] = net.JoinHostPort(s.network.Addr(i), port)
		}
	} else if addrs, err = freePorts(3); err != nil {
		return nil, err
	}
	m.service = addrs[1]
	return m, m.configure(m.name, addrs[0], fmt.Sprintf("cluster: {listen: %q}\nservices:\n  - {name: %s, listen: [%q], upstream: %q, allow: 'true'}\n",
		addrs[2], service, addrs[1], s.upstream.addr()))
}

// stop stops the agents and deletes their files.
func (s *cluster) stop() error {
	var errs []error
	for _, m := range s.members {
		errs = append(errs, m.stop(), os.RemoveAll(m.dir))
	}
	if s.cancel != nil {
		s.cancel()
		s.upstream.live.Wait()
	}
	if s.network != nil {
		s.network.Close()
	}
	return errors.Join(errs...)
}

// clusterRound shows a kill that reaches every node of a cluster.
func (p *player) clusterRound(ctx context.Context, n int) (r Result, err error) {
	r = Result{Round: "a kill in a cluster of three", Streams: clusterSize, Enforcement: p.mode.enforcement()}
	p.say("Round %d: %s", n, r.Round)
	s, err := startCluster(ctx, p.Program, p.mode)
	if err != nil {
		return r, fmt.Errorf("start a cluster: %w", err)
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	where := "each in a network namespace of its own"
	if s.network == nil {
		where = "all on this host, because it allows no network namespaces"
	}
	p.say("  three agents form a cluster, %s", where)
	config, err := s.admit(ctx)
	if err != nil {
		return r, err
	}
	clients := &streams{}
	for _, m := range s.members {
		if err := clients.add(m, config); err != nil {
			return r, fmt.Errorf("open a stream through %s: %w", m.name, err)
		}
	}
	p.say("  a session starts at %s, with a stream through each node", s.members[0].name)
	time.Sleep(time.Second) // time for the viewer
	return r, p.killAcross(ctx, &r, s, clients, config)
}

// admit creates a session at the first member.
func (s *cluster) admit(ctx context.Context) (*tls.Config, error) {
	key, err := client.NewKey()
	if err != nil {
		return nil, err
	}
	cert := key.Certificate()
	made, err := s.members[0].control.CreateSession(ctx, api.CreateSessionRequest{Subject: user, TTL: api.Seconds(time.Hour), Key: session.KeyOf(cert.Leaf)})
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(made.CA)) {
		return nil, errors.New("the cluster's certificate cannot be read")
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots, MinVersion: tls.VersionTLS13}, nil
}

// add opens a stream through a member.
func (s *streams) add(m *member, config *tls.Config) error {
	conn, err := m.dial(config)
	if err != nil {
		return err
	}
	e := &end{}
	s.ends = append(s.ends, e)
	s.live.Go(func() { e.pump(conn) })
	return nil
}

// dial connects to the service from the member's host.
func (m *member) dial(config *tls.Config) (*tls.Conn, error) {
	var tcp net.Conn
	var err error
	if m.host != nil {
		tcp, err = m.host.Dial("", m.service, timeout)
	} else {
		tcp, err = net.DialTimeout("tcp", m.service, timeout)
	}
	if err != nil {
		return nil, err
	}
	c := config.Clone()
	c.ServerName, _, _ = net.SplitHostPort(m.service) // an address that was dialled has a port
	return tls.Client(tcp, c), nil
}

func (p *player) killAcross(ctx context.Context, r *Result, s *cluster, clients *streams, config *tls.Config) error {
	killer := s.members[1]
	began := hostclock.Clock{}.Boot()
	res, err := killer.control.Kill(ctx, api.KillRequest{Subject: user, Reason: "a kill of the demo"})
	if err != nil {
		return fmt.Errorf("kill at %s: %w", killer.name, err)
	}
	done := hostclock.Clock{}.Boot()
	if err := p.over(ctx, clients); err != nil {
		return err
	}
	r.Before = clients.received()
	c, u := judge(clients.ends, done), judge(s.upstream.take(), done)
	r.After = c.after + u.after
	r.Client, r.Upstream = since(began, done, c), since(began, done, u)
	p.say("  killed at %s:", killer.name)
	for _, n := range res.Nodes {
		destroyed := n.Destroyed + n.Gone // the sweep can destroy a connection first
		r.Destroyed += destroyed
		lacksProof := p.mode.inKernel() && !n.Verified
		if n.State != api.KillAcknowledged || lacksProof {
			return fmt.Errorf("not as promised: %+v", n)
		}

		proof := "none left"
		if !p.mode.inKernel() {
			proof = "not verified by the kernel"
		}
		p.say("    %-18s %s after %s: %d connection destroyed, %s",
			n.Name, n.State, short(n.Acknowledged.Duration()), destroyed, proof)
	}
	p.say("  the last stream ended %s after the command", short(time.Duration(r.Client.Max*float64(time.Second))))
	p.say("    %s", p.describeData(r))
	var open []string
	for _, m := range s.members {
		if accepted(m.dial(config)) {
			open = append(open, m.name)
		}
	}
	r.Refused = len(open) == 0
	if !p.asPromised(r) {
		return fmt.Errorf("not as promised: %+v, accepted by %s", *r, strings.Join(open, ", "))
	}
	p.say("  all nodes refuse new connections of the session\n")
	return nil
}

// since measures a verdict's times from the start of the kill instead of its answer.
func since(began, done session.Instant, v verdict) Lateness {
	by := done.Sub(began)
	v.p50, v.p99, v.max = v.p50+by, v.p99+by, v.max+by
	return lateness(v)
}
