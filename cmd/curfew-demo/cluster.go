// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/internal/session"
)

// clusterSize is the number of agents in the cluster.
const clusterSize = 3

// cluster has agents in network namespaces of their own, or all on this host if it allows no namespaces.
type cluster struct {
	network  *network.Network // nil: all agents run on this host
	mode     mode
	upstream *upstream
	web      *webApp
	members  []*member
	servers  errgroup.Group // of upstream and web
	cancel   context.CancelFunc
}

// member is one agent of a cluster.
type member struct {
	*agent
	name    string
	host    *network.Host // nil: this host
	gateway string        // host:port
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
	if s.web, err = newWebApp(hub, address); err != nil {
		return s, err
	}

	ctx, s.cancel = context.WithCancel(ctx)
	s.servers.Go(func() error { return s.upstream.run(ctx) })
	s.servers.Go(func() error { return s.web.run(ctx) })

	for i := range clusterSize {
		m, err := s.newMember(program, i)
		if err != nil {
			return s, err
		}
		s.members = append(s.members, m)
		m.founds = i == 0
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
	m.gateway = addrs[0]
	m.service = addrs[1]

	config := fmt.Sprintf(`cluster: {listen: %q}
services:
  - {name: %s, listen: [%q], upstream: %q, allow: 'true'}
`, addrs[2], service, m.service, s.upstream.addr())
	return m, m.configure(m.name, m.gateway, config+s.web.service("true"))
}

// stop stops the agents and deletes their files.
func (s *cluster) stop() error {
	var errs []error
	for _, m := range s.members {
		errs = append(errs, m.stop(), os.RemoveAll(m.dir))
	}
	if s.cancel != nil {
		s.cancel()
		errs = append(errs, s.servers.Wait())
		s.upstream.live.Wait()
	}
	if s.network != nil {
		s.network.Close()
	}
	return errors.Join(errs...)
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

// dialTCP connects to an address from the member's host.
func (m *member) dialTCP(addr string) (net.Conn, error) {
	if m.host != nil {
		return m.host.Dial("", addr, timeout)
	}
	return net.DialTimeout("tcp", addr, timeout)
}

// dial connects to the service from the member's host.
func (m *member) dial(config *tls.Config) (*tls.Conn, error) {
	tcp, err := m.dialTCP(m.service)
	if err != nil {
		return nil, err
	}
	c := config.Clone()
	c.ServerName, _, _ = net.SplitHostPort(m.service) // an address that was dialled has a port
	return tls.Client(tcp, c), nil
}
