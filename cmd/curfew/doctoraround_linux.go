// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/agent/api"
)

// aroundTimeout limits the attempts to reach this host's servers.
const aroundTimeout = 2 * time.Second

// findWaysAround reports the upstreams on this host that also answer at one of its outside addresses. Own has the
// addresses of the agent itself. The attempts stay on this host, so they do not pass a firewall for other hosts.
func findWaysAround(ctx context.Context, services []api.ServiceInfo, own []netip.AddrPort) []agent.Finding {
	outside, err := outsideAddrs()
	if err != nil {
		return []agent.Finding{{Name: "ways around Curfew", Detail: "not checked: " + err.Error()}}
	}
	ctx, cancel := context.WithTimeout(ctx, aroundTimeout)
	defer cancel()
	list := make([]agent.Finding, len(services))
	var trying sync.WaitGroup
	for i, s := range services {
		if s.Remote || s.Connector != "" {
			continue
		}
		trying.Go(func() {
			for _, at := range otherAddresses(ctx, s.Upstream, outside) {
				if !slices.Contains(own, at) && checkUpstream(ctx, at.String()) == nil {
					list[i] = agent.Finding{Name: "only way to " + s.Name,
						Detail: fmt.Sprintf("its server answers at %v: without a firewall, users get around Curfew", at),
						Hint:   "let it listen on loopback only, or check the firewall; see docs/guides/cluster.md"}
					return
				}
			}
		})
	}
	trying.Wait()
	return slices.DeleteFunc(list, func(f agent.Finding) bool { return f.Name == "" })
}

// outsideAddrs returns the addresses at which other hosts may reach this one.
func outsideAddrs() (list []netip.Addr, err error) {
	all, err := net.InterfaceAddrs()
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
			list = append(list, prefix.Addr())
		}
	}
	return list, err
}

// otherAddresses returns the outside addresses with the port of an upstream, if that is on this host.
func otherAddresses(ctx context.Context, upstream string, outside []netip.Addr) (list []netip.AddrPort) {
	host, text, _ := net.SplitHostPort(upstream) // the agent has checked it
	port, _ := strconv.ParseUint(text, 10, 16)
	addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // the check of the upstream reports an error
	onHost := func(a netip.Addr) bool { return a.IsLoopback() || slices.Contains(outside, a.Unmap()) }
	if !slices.ContainsFunc(addrs, onHost) {
		return nil
	}
	for _, a := range outside {
		list = append(list, netip.AddrPortFrom(a, uint16(port)))
	}
	return list
}
