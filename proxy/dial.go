// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/quota"
)

// attemptDelay is how long an address may take before the next one is tried, too (RFC 8305, section 5). It is far above
// a usual round trip, so a healthy upstream gets one connection only. That matters, because MySQL counts a connection
// that is closed before its login against the gateway.
const attemptDelay = 250 * time.Millisecond

type dialControl func(network, address string, socket syscall.RawConn) error

// leaveReserve is a dialControl that refuses a socket with a descriptor of the reserve.
func leaveReserve(_, _ string, socket syscall.RawConn) error {
	return quota.CheckRaw(socket, quota.Service)
}

// dialTCP connects to a host:port. If the host has several addresses, each silent one costs attemptDelay. Control is
// that of net.Dialer, or nil.
func dialTCP(ctx context.Context, address string, control dialControl) (*net.TCPConn, error) {
	dial := func(ctx context.Context, to string) (*net.TCPConn, error) { return dialAddress(ctx, to, control) }
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return dial(ctx, address)
	}
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return dialStaggered(ctx, attemptOrder(ips, port), dial)
}

// dialAddress connects to an IP address with a port. It sets no local address, because then ports could run out. The
// Gate sets the keepalive.
func dialAddress(ctx context.Context, address string, control dialControl) (*net.TCPConn, error) {
	d := net.Dialer{KeepAlive: -1, Control: control}
	d.SetMultipathTCP(false)
	conn, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}

// attemptOrder returns each address once. IPv6 and IPv4 take turns, because a whole family can be without a route.
func attemptOrder(ips []net.IPAddr, port string) (order []string) {
	var families [2][]string // that of the resolver's first choice, and the other one
	for _, ip := range ips {
		family := &families[0]
		if (ip.IP.To4() == nil) != (ips[0].IP.To4() == nil) {
			family = &families[1]
		}
		if address := net.JoinHostPort(ip.String(), port); !slices.Contains(*family, address) {
			*family = append(*family, address)
		}
	}
	for i := range ips {
		for _, family := range families {
			if i < len(family) {
				order = append(order, family[i])
			}
		}
	}
	return order
}

// dialStaggered returns the first connection to one of the addresses, or else the first error. It starts the next
// attempt when one fails, or after attemptDelay. A success cancels the other attempts, so that they do not complete.
func dialStaggered(ctx context.Context, addresses []string,
	dial func(context.Context, string) (*net.TCPConn, error)) (*net.TCPConn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var attempts sync.WaitGroup
	won, failed := make(chan *net.TCPConn, 1), make(chan error, len(addresses))
	var first error
	for _, address := range addresses {
		attempts.Go(func() {
			conn, err := dial(ctx, address)
			if err != nil {
				failed <- err
				return
			}
			select {
			case won <- conn:
				cancel()
			default:
				conn.Close() // two have completed at the same moment
			}
		})
		select {
		case err := <-failed:
			first = cmp.Or(first, err)
		case <-time.After(attemptDelay):
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			break
		}
	}
	attempts.Wait()
	if len(won) > 0 {
		return <-won, nil
	}
	close(failed)
	return nil, cmp.Or[error](first, <-failed, &net.AddrError{Err: "the host has no address"})
}
