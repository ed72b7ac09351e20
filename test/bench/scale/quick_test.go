// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scale

import (
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var (
	rounds = flag.Int("rounds", 5, "rounds of BenchmarkRest and BenchmarkGroupKill")
	mix    = flag.String("mix", "", "paths of curfew for these two, with commas; nodes take them in turn")
)

const (
	restRound    = 10 * time.Second // has one sweep, and the other rare work
	restSessions = 20               // of each node
	restStreams  = 50               // idle connections of each node
	groupStreams = 20               // connections of a killed group at each node
	restWarmUp   = 10 * time.Second // a node that has just started compares its members more often
)

// BenchmarkRest measures the CPU time of both processes at rest: of a single agent, and of the nodes of a cluster.
func BenchmarkRest(b *testing.B) {
	single, cluster := startRig(b, 0, nil), startRig(b, *nodes, nil)
	out := cluster.out
	out.title = fmt.Sprintf("at rest: %% of a core, median (range) of %d rounds; privileged + proxy process", *rounds)
	defer out.print(os.Stdout)
	cluster.pause(restWarmUp)
	measureShares("no session", single, cluster)
	for _, r := range []*rig{single, cluster} {
		r.create(restSessions, nil)
		r.openIdle(restStreams)
	}
	cluster.settle()
	measureShares(fmt.Sprintf("%d sessions and %d idle connections each", restSessions, restStreams), single, cluster)
}

// BenchmarkGroupKill kills one group of sessions after the other. Each group has a tenth of -sessions, and one more
// session with connections at each node.
func BenchmarkGroupKill(b *testing.B) {
	r := startRig(b, *nodes, nil)
	r.out.title = fmt.Sprintf("%d sessions, %d nodes", *rounds*groupSize(), *nodes)
	defer r.out.print(os.Stdout)
	name := func(round int) string { return fmt.Sprint("group-", round) }
	r.create(*rounds*groupSize() / *nodes, func(i int, req *api.CreateSessionRequest) {
		req.Groups = []string{name(i % *rounds)}
	})
	r.out.step("the sessions are created")
	var seconds, cpu []float64
	for round := range *rounds {
		r.openIdle(groupStreams, name(round))
		r.live += len(r.Nodes)
		r.waitKnown(r.Nodes...)
		before, began := r.used(), time.Now()
		r.kill(round, api.KillRequest{Group: name(round)}, groupSize()+len(r.Nodes), groupStreams*len(r.Nodes))
		took, used := time.Since(began), r.used().since(before)
		r.live -= groupSize() + len(r.Nodes)
		seconds, cpu = append(seconds, took.Seconds()), append(cpu, used.total().Seconds())
		r.out.step("round %d: %.2f s", round+1, took.Seconds())
	}
	r.out.add(fmt.Sprintf("kill %d sessions by group until verified, s: median (range)", groupSize()), "%s", spread(seconds))
	r.out.add("meanwhile: CPU s of a node", "%s", spread(cpu))

	b.ReportMetric(0, "ns/op") // not useful
	b.ReportMetric(median(seconds), "s")
	b.ReportMetric(median(cpu), "CPU-s/node")
}

// startRig starts a cluster with an OpenID provider. With zero nodes it starts one agent without a cluster.
func startRig(b *testing.B, nodes int, args []string) *rig {
	b.Helper()
	if b.N != 1 {
		b.Fatal("run it with -benchtime 1x")
	}
	ctx, stop := context.WithTimeout(b.Context(), limit)
	b.Cleanup(stop)
	r := &rig{b: b, ctx: ctx, out: &table{began: time.Now()}}
	hosts := harness.NewNetwork(b, max(nodes, 1))
	extra := fmt.Sprintf("sessions: {max: %d}\n%s", 2**sessions, serveProvider(b, hosts))
	programs := slices.Repeat(strings.Split(*mix, ","), max(nodes, 1))
	if nodes == 0 {
		r.Cluster = startSingle(b, hosts, harness.Config{Extra: extra, Args: args, Program: programs[0]})
		return r
	}
	r.Cluster = harness.StartCluster(b, harness.ClusterConfig{Nodes: nodes, Net: hosts, Extra: extra, Args: args,
		Programs: programs})
	return r
}

// startSingle starts an agent with the same service as the nodes of a cluster have.
func startSingle(b *testing.B, hosts *network.Network, c harness.Config) *harness.Cluster {
	b.Helper()
	host, addr := hosts.Hosts[0], hosts.Addr(0)
	upstream := listen(b, host, addr+":0")
	peers.Serve(b, upstream, peers.Echo)
	c.Host, c.Gateway = host, fmt.Sprintf("%s:%d", addr, harness.GatewayPort)
	c.Services = fmt.Sprintf("  - {name: echo, listen: [\"%s:%d\"], upstream: %q, allow: 'true'}\n",
		addr, harness.ServicePort, upstream.Addr())
	return &harness.Cluster{Net: hosts, Nodes: []*harness.Node{{Agent: harness.Start(b, c), Host: host, Addr: addr}}}
}

// serveProvider serves one provider on the loopback interface of each host, and returns its configuration.
func serveProvider(b *testing.B, hosts *network.Network) (yaml string) {
	b.Helper()
	p := fakeprovider.Start(b)
	server := &http.Server{Handler: p.Server.Config.Handler}
	b.Cleanup(func() { _ = server.Close() })
	for _, host := range hosts.Hosts {
		l := listen(b, host, p.Listener.Addr().String())
		go func() { _ = server.Serve(l) }() // until Close
	}
	return fmt.Sprintf("providers: [{name: corp, issuer: %q, client_id: %s}]\n", p.URL, fakeprovider.ClientID)
}

func listen(b *testing.B, host *network.Host, addr string) net.Listener {
	b.Helper()
	l := kit.Must(host.Listen(addr))(b)
	return l
}

// openIdle opens connections through each node. The end of the benchmark closes them.
func (r *rig) openIdle(each int, groups ...string) {
	r.b.Helper()
	for _, n := range r.Nodes {
		_, cert, err := admit(r.ctx, n, "idle", func(req *api.CreateSessionRequest) { req.Groups = groups })
		kit.Check(r.b, err)
		for range each {
			c := kit.Must(dial(n, cert))(r.b)
			r.b.Cleanup(func() { _ = c.Close() })
		}
	}
}

// measureShares measures a single agent and a cluster at the same time, and adds both to the cluster's table.
func measureShares(when string, single, cluster *rig) {
	cluster.b.Helper()
	rigs := []*rig{single, cluster}
	var shares [2]struct{ both, enforcer, proxy []float64 }
	for range *rounds {
		before, began := []cpuTime{single.used(), cluster.used()}, time.Now()
		cluster.pause(restRound)
		for i, r := range rigs {
			used, s := r.used().since(before[i]), &shares[i]
			percent := func(d time.Duration) float64 { return 100 * d.Seconds() / time.Since(began).Seconds() }
			s.both = append(s.both, percent(used.total()))
			s.enforcer, s.proxy = append(s.enforcer, percent(used.enforcer)), append(s.proxy, percent(used.proxy))
		}
	}
	for i, who := range []string{"a single agent", fmt.Sprintf("one of %d nodes", len(cluster.Nodes))} {
		s := shares[i]
		cluster.out.add(who+", "+when, "%s; %.2f + %.2f", spread(s.both), median(s.enforcer), median(s.proxy))
		cluster.b.ReportMetric(median(s.both), "%core/"+strings.ReplaceAll(who+","+when, " ", "-"))
	}
}

// pause waits for a fixed time, which a measurement needs.
func (r *rig) pause(d time.Duration) {
	r.b.Helper()
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
		r.b.Fatal("out of time")
	}
}
