// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialer"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/tunnel/filler"
)

const (
	welcomeTimeout = 15 * time.Second
	// balancerTries is how often a dial is repeated at once if another member answers.
	balancerTries = 12
)

// tlsConfig accepts the member with an ID, or any member if that is empty.
func (s *state) tlsConfig(id string) *tls.Config {
	config := &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{dialout.ALPN, filler.ALPN},
		Certificates: s.certificates(), DynamicRecordSizingDisabled: true,
		InsecureSkipVerify: true, // a member has no host name in its certificate
		VerifyConnection: func(c tls.ConnectionState) error {
			shown, err := pki.VerifyMember(c.PeerCertificates, s.Cluster, time.Now())
			switch {
			case err != nil:
				return problem(err, "check the clocks, and make sure nothing in between terminates TLS; "+
					"after a cluster reset, restart the connector with a new token")
			case slices.Contains(s.Distrusted, shown):
				return errors.New("the node that responded was removed from the cluster")
			case id != "" && shown != id:
				return errors.New("a different node responded")
			}
			return nil
		}}
	if id != "" {
		config.NextProtos = append(config.NextProtos, dialout.ALPNMember+id)
	}
	return config
}

// dialMember connects to a member at one address. An empty ID stands for any.
func (s *state) dialMember(ctx context.Context, address, id string) (conn *tls.Conn, err error) {
	config := s.tlsConfig(id)
	config.ServerName, _, _ = net.SplitHostPort(address) // for balancers; the dial reports an error
	for range balancerTries {
		conn, err = dialer.TLS(ctx, address, config, newMemberConn)
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "remote error" {
			break
		}
	}
	return conn, err
}

// greet sends a Hello. A refusal comes with its Welcome. After an error, the connection is closed.
func (s *state) greet(ctx context.Context, conn *tls.Conn, hello dialout.Hello) (w dialout.Welcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, welcomeTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { closeNow(conn) })()
	for _, m := range s.Members {
		hello.Members = append(hello.Members, m.ID)
	}
	if err = dialout.Send(conn, hello); err == nil {
		err = dialout.Receive(conn, dialout.MaxFromMember, &w)
	}
	if err == nil && w.Error != "" {
		err = errors.New(w.Error)
	}
	if err != nil {
		closeNow(conn)
	}
	return w, err
}

// ask sends one Hello to any member, and also returns the root certificate.
func (c *connector) ask(s *state, hello dialout.Hello) (dialout.Welcome, *x509.Certificate, error) {
	addresses := slices.Clone(s.Addresses)
	for _, m := range s.Members {
		addresses = append(addresses, m.Address, m.Direct)
	}
	return c.askAt(addresses, s, hello)
}

func (c *connector) askAt(addresses []string, s *state, hello dialout.Hello) (dialout.Welcome, *x509.Certificate, error) {
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	conn, err := dialer.FirstOf(c.ctx, addresses, func(ctx context.Context, address string) (*tls.Conn, error) {
		return s.dialMember(ctx, address, "")
	})
	if conn == nil {
		return dialout.Welcome{}, nil, errors.Join(errors.New("no response from any node"), err)
	}
	defer closeNow(conn)
	w, err := s.greet(c.ctx, conn, hello)
	return w, conn.ConnectionState().PeerCertificates[1], err // VerifyMember has checked the chain
}

// closeNow closes the socket of a connection, without close_notify.
func closeNow(conn net.Conn) {
	if tcp := tcpstate.Socket(conn); tcp != nil {
		conn = tcp
	}
	conn.Close()
}
