// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/health/direct"
)

// aroundTimeout limits the attempts to reach this host's servers.
const aroundTimeout = 2 * time.Second

// examineServers returns notes about the ways around Curfew. They are no faults: a firewall may be in force, and
// applications connect directly on purpose.
func (a *app) examineServers(ctx context.Context) []agent.Finding {
	status, err := a.LocalClient().Status(ctx)
	if err != nil {
		return nil // examineAgent reports it
	}
	services, _ := a.LocalClient().Services(ctx) // likewise
	services = slices.DeleteFunc(services, func(s api.ServiceInfo) bool { return s.Remote || s.Connector != "" })

	connected := a.findDirect(ctx, services, status.Listen)
	return append(findWaysAround(ctx, services, status.Listen), connected...)
}

// findWaysAround reports the upstreams on this host that also answer at one of its outside addresses. Own has the
// addresses of the agent itself. The attempts stay on this host, so they do not pass a firewall for other hosts.
func findWaysAround(ctx context.Context, services []api.ServiceInfo, own []netip.AddrPort) []agent.Finding {
	ctx, cancel := context.WithTimeout(ctx, aroundTimeout)
	defer cancel()
	list := make([]agent.Finding, len(services))
	var trying sync.WaitGroup
	for i, s := range services {
		trying.Go(func() {
			for _, at := range otherAddresses(ctx, s.Upstream) {
				if !slices.Contains(own, at) && checkUpstream(ctx, at.String()) == nil {
					list[i] = agent.Finding{Name: "only way to " + s.Name, OK: true, Untested: true,
						Detail: fmt.Sprintf("the upstream is reachable at %v, so users can bypass Curfew unless a "+
							"firewall blocks it", at),
						Hint: "make it listen on loopback only, or check the firewall; see docs/guides/production.md#block-direct-access"}
					return
				}
			}
		})
	}
	trying.Wait()
	return slices.DeleteFunc(list, func(f agent.Finding) bool { return f.Name == "" })
}

// otherAddresses returns the outside addresses with the port of an upstream, if that is on this host.
func otherAddresses(ctx context.Context, upstream string) (list []netip.AddrPort) {
	u, err := direct.Resolve(ctx, upstream)
	if err != nil {
		return nil // findDirect says why
	}

	for _, a := range u.HostAddrs {
		if a.IsGlobalUnicast() {
			list = append(list, netip.AddrPortFrom(a, u.Port))
		}
	}
	return list
}
