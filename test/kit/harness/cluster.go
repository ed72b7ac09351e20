// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// Ports of every node of a cluster.
const (
	gossipPort   = 7946
	GatewayPort  = 8443
	ServicePort  = 9000
	upstreamPort = 9001 // on the node's own host, so it works in every partition
)

// Cluster has agents in network namespaces on one switch. Each agent has an echo service on ServicePort.
type Cluster struct {
	Net   *network.Network
	Nodes []*Node
}

// Node is an agent on a host.
type Node struct {
	*Agent
	Host *network.Host
	Addr string // address of the host
}

// ClusterConfig configures a cluster. Only Nodes is required.
type ClusterConfig struct {
	Nodes    int
	Net      *network.Network                  // network with a host for each node; nil: a new one
	URL      string                            // address for browsers; empty: the gateway of each node
	Extra    string                            // top-level YAML of every agent
	Cluster  string                            // more YAML for the cluster section; begins with a comma
	Service  string                            // more YAML for the service; begins with a comma
	Allow    string                            // the service's policy; empty: true
	Services string                            // YAML for more services of every agent; see Config
	Args     []string                          // additional arguments of every agent
	Wrapper  func(node int) (wrapper []string) // returns the wrapper of an agent; see Config
	Programs []string                          // path of curfew for each node; nil or empty: see Config
	IPv6     bool                              // the nodes talk to each other in IPv6
}

// ServesWhileCutOff is a value for ClusterConfig.Service. Use it if a test with three or more nodes expects a node that
// is cut off to keep serving, or kills to keep waiting for it. By default, both only last for some seconds.
const ServesWhileCutOff = ", partition: available"

// StartCluster starts a cluster and waits until every node sees all others. The end of the test stops it.
func StartCluster(t testing.TB, c ClusterConfig) *Cluster {
	t.Helper()
	if c.Net == nil {
		c.Net = NewNetwork(t, c.Nodes)
	}
	r := &Cluster{Net: c.Net}
	for i := range c.Nodes {
		args := c.Args
		if i > 0 {
			args = append([]string{"--join", r.Token(t)}, args...)
		}
		r.Nodes = append(r.Nodes, r.start(t, i, c, args))
	}
	r.WaitJoined(t, r.Nodes...)
	return r
}

// NewNetwork returns a network with hosts for a cluster. The end of the test closes it.
func NewNetwork(t testing.TB, hosts int) *network.Network {
	t.Helper()
	kit.Need(t, kit.Kernel) // its hosts are for agents
	n := kit.Must(network.NewNetwork(hosts))(t)
	t.Cleanup(n.Close)

	if RoundTrip() > 0 {
		LongLine(RoundTrip()).Spread(t, n)
	}
	return n
}

func (r *Cluster) start(t testing.TB, i int, c ClusterConfig, args []string) *Node {
	t.Helper()
	host, addr := r.Net.Hosts[i], r.Net.Addr(i)
	upstream := kit.Must(host.Listen(fmt.Sprintf("%s:%d", addr, upstreamPort)))(t)
	peers.Serve(t, upstream, peers.Echo)

	gossipAddr := addr
	if c.IPv6 {
		ip := fmt.Sprintf("fd87::%d", i+1)
		kit.Check(t, host.Address(r.Net.Device(i), ip))
		gossipAddr = "[" + ip + "]"
	}

	agent := Config{
		Gateway: fmt.Sprintf("%s:%d", addr, GatewayPort), URL: c.URL, Host: host, Args: args,
		Extra: fmt.Sprintf("cluster: {listen: \"%s:%d\"%s}\n%s", gossipAddr, gossipPort, c.Cluster, c.Extra),
		Services: fmt.Sprintf("  - {name: echo, listen: [\"%s:%d\"], upstream: \"%s:%d\", allow: '%s'%s}\n",
			addr, ServicePort, addr, upstreamPort, cmp.Or(c.Allow, "true"), c.Service) + c.Services,
	}
	if c.Programs != nil {
		agent.Program = c.Programs[i]
	}
	if c.Wrapper != nil {
		agent.Wrapper = c.Wrapper(i)
	}
	return &Node{Agent: Start(t, agent), Host: host, Addr: addr}
}

// Token creates a token at the first node. args are added to "curfew cluster token".
func (r *Cluster) Token(t testing.TB, args ...string) string {
	t.Helper()
	return strings.TrimSpace(r.Nodes[0].MustCurfew(t, append([]string{"cluster", "token"}, args...)...).Stdout)
}

// WaitJoined waits until each node sees exactly these nodes alive and has compared sessions with one of them.
func (r *Cluster) WaitJoined(t testing.TB, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		Eventually(t, n.Name+" to see all others", func() error {
			info, err := n.Control.Nodes(t.Context())
			if err != nil {
				return err
			}
			alive := 0
			for _, other := range info.Nodes {
				if other.State == api.NodeAlive {
					alive++
				}
			}
			if alive != len(nodes) || !info.Ready {
				return fmt.Errorf("%d of %d alive, ready %v", alive, len(nodes), info.Ready)
			}
			return nil
		})
	}
}
