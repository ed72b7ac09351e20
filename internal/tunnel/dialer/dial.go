// SPDX-License-Identifier: Apache-2.0

// Package dialer opens TLS connections from clients and connectors to an agent, either directly or through HTTPS_PROXY.
// It doesn't decide whom to trust.
package dialer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// Timeout limits a connection to the agent with its TLS handshake.
const Timeout = 10 * time.Second

// nextAddress is how long an address may take before the next one is tried, too.
const nextAddress = 300 * time.Millisecond

// TLS connects to a host:port, through the proxy of the environment if there is one, and completes the TLS
// handshake. Wrap may be nil.
func TLS(ctx context.Context, address string, cfg *tls.Config, wrap func(net.Conn) net.Conn) (*tls.Conn, error) {
	via, err := proxyFor(address)
	if err != nil {
		return nil, err
	}
	if via == nil {
		return Direct(ctx, address, cfg, wrap)
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	raw, err := dialProxy(ctx, via, address)
	if err != nil {
		return nil, proxyFailed(via, address, err)
	}
	conn, err := handshake(ctx, raw, cfg, wrap)
	if err != nil {
		return nil, proxyFailed(via, address, err)
	}
	return conn, nil
}

// handshake starts TLS on raw. It closes raw if that fails.
func handshake(ctx context.Context, raw net.Conn, cfg *tls.Config, wrap func(net.Conn) net.Conn) (*tls.Conn, error) {
	if wrap != nil {
		raw = wrap(raw)
	}
	conn := tls.Client(raw, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close() // the error of the handshake matters
		return nil, err
	}
	return conn, nil
}

// Direct is TLS without a proxy. If the host has several addresses, it tries all of them, and returns the first
// connection that works: one of them can be that of a lost node.
func Direct(ctx context.Context, address string, cfg *tls.Config, wrap func(net.Conn) net.Conn) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	ips, err := lookup(ctx, address)
	if err != nil {
		return nil, err
	}
	return FirstOf(ctx, ips, func(ctx context.Context, address string) (*tls.Conn, error) {
		return connectTo(ctx, address, cfg, wrap)
	})
}

// lookupHost is a variable for tests.
var lookupHost = net.DefaultResolver.LookupHost

// lookup returns each ip:port of a host:port.
func lookup(ctx context.Context, address string) ([]string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	ips, err := lookupHost(ctx, host)
	for i, ip := range ips {
		ips[i] = net.JoinHostPort(ip, port)
	}
	return ips, err
}

// connectTo completes a handshake with one ip:port.
func connectTo(ctx context.Context, address string, cfg *tls.Config, wrap func(net.Conn) net.Conn) (*tls.Conn, error) {
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	conn, err := handshake(ctx, raw, cfg, wrap)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	return conn, nil
}

// FirstOf calls connect for each address, and returns the first connection.
// It starts with the next address when one has failed or
// is slow. It closes all other connections. Without a connection, it returns all errors.
func FirstOf[A any](ctx context.Context, addresses []A, connect func(context.Context, A) (*tls.Conn, error)) (*tls.Conn, error) {
	type result struct {
		conn *tls.Conn
		err  error
	}
	var trying sync.WaitGroup
	defer trying.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	var failed error
	for started, done := 0, 0; done < len(addresses); {
		var slow <-chan time.Time
		if started < len(addresses) {
			address := addresses[started]
			started++
			trying.Go(func() {
				conn, err := connect(ctx, address)
				select {
				case results <- result{conn, err}:
				case <-ctx.Done():
					if conn != nil {
						_ = conn.NetConn().Close() // another one was faster
					}
				}
			})
			slow = time.After(nextAddress)
		}
		select {
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			failed = errors.Join(failed, r.err)
			done++
		case <-slow:
		case <-ctx.Done():
			return nil, errors.Join(failed, ctx.Err())
		}
	}
	return nil, failed
}
