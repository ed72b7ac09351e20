// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

const (
	lookupTimeout = 2 * time.Second
	// startLookupTimeout ends before the privileged process gives up on the start.
	startLookupTimeout = 40 * time.Second
)

// ErrUnresolved means that the name in Config.Advertise has no address, as after a power cut before DNS is back.
var ErrUnresolved = errors.New("this node's name doesn't resolve")

// NeedRestart returns settings that need a restart of the agent, although the configuration is the same: the host name in
// cluster.advertise has another address now. A nil Node needs no restart.
func (n *Node) NeedRestart(ctx context.Context) []string {
	if n == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if now, err := resolveAdvertised(ctx, n.cfg.Advertise); err != nil || slices.Contains(now, n.advertised) {
		return nil
	}
	return []string{"cluster.advertise (" + n.cfg.Advertise + " now has a different address)"}
}

// resolveAdvertised returns the addresses of this node for others. The node advertises the first one.
func resolveAdvertised(ctx context.Context, hostPort string) ([]netip.AddrPort, error) {
	if a, err := netip.ParseAddrPort(hostPort); err == nil {
		return []netip.AddrPort{a}, nil
	}
	host, text, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startLookupTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err == nil && len(addrs) == 0 {
		err = errors.New("no addresses found")
	}
	if err != nil {
		return nil, &api.Error{Code: api.CodeUnavailable, Message: fmt.Sprintf("cluster.advertise: %s: %v", host, err),
			Cause: ErrUnresolved,
			Hint:  "set cluster: {advertise: ADDRESS:PORT} to an address that the other nodes can reach"}
	}
	list := make([]netip.AddrPort, len(addrs))
	for i, a := range addrs {
		list[i] = netip.AddrPortFrom(a.Unmap(), uint16(port))
	}
	return list, nil
}
