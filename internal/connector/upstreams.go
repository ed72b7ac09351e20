// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// cancelWindow is how long after its last connection a server can still get a cancel.
const cancelWindow = time.Minute

// stream is a TCP or a Unix connection.
type stream interface {
	net.Conn
	syscall.Conn
	CloseWrite() error
	File() (*os.File, error)
}

// upstreams dials the allowed addresses, and no others. It is safe for concurrent use.
type upstreams struct {
	allowed []string

	mu    sync.Mutex
	inUse map[server]int
}

// server is an address to which an allowed name has led.
type server struct{ upstream, address string }

func newUpstreams(allowed []string) *upstreams {
	return &upstreams{allowed: allowed, inUse: map[server]int{}}
}

// dial connects to the upstream of a request. The caller must call release when the connection has ended.
func (u *upstreams) dial(ctx context.Context, r dialout.Request) (_ stream, release func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	network, address := dialout.Network(r.Upstream), r.Upstream
	if network == "tcp" {
		address = cmp.Or(r.Server, address)
	}

	isRequested := func(allowed string) bool { return dialout.SameUpstream(allowed, r.Upstream) }
	if !slices.ContainsFunc(u.allowed, isRequested) || !u.leadsTo(ctx, server{r.Upstream, address}) {
		return nil, nil, fmt.Errorf("the connector does not allow %.128s", address)
	}
	conn, err := dialPatiently(ctx, network, address)
	if err != nil {
		return nil, nil, err
	}
	s := server{r.Upstream, conn.RemoteAddr().String()}
	u.count(s, 1)
	return conn.(stream), func() { time.AfterFunc(cancelWindow, func() { u.count(s, -1) }) }, nil
}

// leadsTo reports whether an upstream has lately led to an address, or does so now. A cancel can be for a connection
// from before a restart.
func (u *upstreams) leadsTo(ctx context.Context, s server) bool {
	if s.address == s.upstream || u.count(s, 0) > 0 {
		return true
	}
	host, port, _ := net.SplitHostPort(s.upstream) // after these errors, nothing matches
	ips, _ := net.DefaultResolver.LookupIPAddr(ctx, host)
	return slices.ContainsFunc(ips, func(ip net.IPAddr) bool { return net.JoinHostPort(ip.String(), port) == s.address })
}

// dialPatiently also waits for a Unix socket whose backlog is full, as a blocking client does.
func dialPatiently(ctx context.Context, network, address string) (net.Conn, error) {
	for {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if !errors.Is(err, syscall.EAGAIN) || !pause(ctx, 20*time.Millisecond) {
			return conn, err
		}
	}
}

// count adds n to the connections of a server, and returns their number.
func (u *upstreams) count(s server, n int) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.inUse[s] += n
	if u.inUse[s] == 0 {
		delete(u.inUse, s)
	}
	return u.inUse[s]
}
