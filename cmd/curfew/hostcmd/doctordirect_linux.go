// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/health/direct"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

const (
	connectorUser = "curfew-connector" // as the package calls it
	maxSources    = 10                 // that a row names
	serversAtOnce = 8                  // so that slow host names do not add up
)

// findDirect lists who is connected to the servers of this node without Curfew. Own has the agent's addresses.
func (a *app) findDirect(ctx context.Context, services []api.ServiceInfo, own []netip.AddrPort) []agent.Finding {
	cluster, _ := a.LocalClient().Nodes(ctx) // without a cluster, no address has a name

	list := make([]agent.Finding, len(services))
	var group errgroup.Group
	group.SetLimit(serversAtOnce)
	for i, s := range services {
		group.Go(func() error {
			f := agent.Finding{Name: "direct connections to " + s.Name, OK: true, Detail: "none over TCP right now"}
			clients, err := directClients(ctx, s.Upstream, own)
			if err != nil {
				f.Untested = true
				f.Detail = "not checked: " + err.Error()
			} else if len(clients) > 0 {
				f.Detail = describeClients(clients, cluster.Nodes)
				f.Hint = "kills don't close direct connections; see docs/guides/production.md#block-direct-access"
			}

			list[i] = f
			return nil
		})
	}
	_ = group.Wait() // no function returns an error
	return list
}

func directClients(ctx context.Context, upstream string, own []netip.AddrPort) ([]direct.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, aroundTimeout)
	defer cancel()

	agentUID, err := direct.AgentUID(own)
	if err != nil {
		return nil, err
	}
	server, err := direct.FindServer(ctx, upstream, agentUID)
	if err != nil {
		return nil, err
	}

	ofCurfew := []uint32{agentUID}
	if connector, err := user.Lookup(connectorUser); err == nil {
		uid, _ := strconv.ParseUint(connector.Uid, 10, 32) // it is a number on Linux
		ofCurfew = append(ofCurfew, uint32(uid))
	}
	return server.Clients(ofCurfew)
}

// describeClients counts connections by their source. The source that has sent data last comes first.
func describeClients(clients []direct.Client, members []api.NodeInfo) string {
	count := map[direct.Client]int{}
	quiet := map[direct.Client]time.Duration{}
	for _, c := range clients {
		source := direct.Client{Addr: c.Addr, UID: c.UID}
		if count[source] == 0 || c.Quiet < quiet[source] {
			quiet[source] = c.Quiet
		}
		count[source]++
	}
	sources := slices.SortedFunc(maps.Keys(count), func(a, b direct.Client) int { return cmp.Compare(quiet[a], quiet[b]) })

	var parts []string
	for _, s := range sources[:min(len(sources), maxSources)] {
		parts = append(parts,
			fmt.Sprintf("%d from %s (idle for %s)", count[s], nameClient(s, members), display.Age(quiet[s])))
	}
	if more := len(sources) - maxSources; more > 0 {
		parts = append(parts, "and "+listing.Count(more, "more source"))
	}
	return fmt.Sprintf("%d over TCP: %s", len(clients), strings.Join(parts, ", "))
}

func nameClient(c direct.Client, members []api.NodeInfo) string {
	if !c.Addr.IsValid() {
		name := fmt.Sprint(c.UID)
		if u, err := user.LookupId(name); err == nil {
			name = u.Username
		}
		return "user " + name + " on this host"
	}

	for _, m := range members {
		at, _ := netip.ParseAddrPort(m.Address) // the zero value matches no client
		if at.Addr().Unmap() == c.Addr && m.State != api.NodeRemoved {
			return fmt.Sprintf("node %s at %s", m.Name, c.Addr)
		}
	}
	return c.Addr.String()
}
