// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os/exec"
	"regexp"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// balancer is HAProxy in front of the gateways. All clients connect to it.
type balancer struct{ addr, stats string }

// HAProxy must cut nothing by itself: its timeouts are long, and it keeps the connections of a node that is down.
// "inter" also limits the TLS handshake of a check, so it is long enough for a busy host.
const balancerConfig = `
global
  maxconn 500
  nbthread 1
  stats socket ipv4@%s level admin
defaults
  mode tcp
  timeout connect 30s
  timeout check 30s
  timeout client 1h
  timeout server 1h
  retries 3
  option redispatch 1
listen gateways
  bind %s
  balance roundrobin
  default-server check inter 3s fastinter 300ms downinter 300ms fall 2 rise 1
  default-server send-proxy-v2 check-send-proxy check-ssl verify none
  option httpchk GET /readyz
`

func startBalancer(t *testing.T, program string) *balancer {
	b := &balancer{addr: fmt.Sprint("127.0.0.1:", peers.FreePort(t)), stats: fmt.Sprint("127.0.0.1:", peers.FreePort(t))}
	config := fmt.Sprintf(balancerConfig, b.stats, b.addr)
	for i := range nodeCount {
		config += fmt.Sprintf("  server %s %s\n", nodeName(i), gatewayAddr(i))
	}
	file := kit.TempFile(t, "haproxy.cfg", config)
	peers.Start(t, exec.Command(program, "-db", "-f", file)).WaitDial(t, b.stats)
	return b
}

// serverUp matches a line of "show stat" whose 18th field, the status, is UP.
var serverUp = regexp.MustCompile(`(?m)^gateways,node\d(,[^,]*){15},UP,`)

// waitAllUp waits until HAProxy uses all nodes.
func (b *balancer) waitAllUp(t *testing.T) {
	harness.Eventually(t, "HAProxy to use all nodes", func() error {
		table, err := b.ask("show stat")
		if len(serverUp.FindAll(table, -1)) != nodeCount {
			return fmt.Errorf("%v\n%s", err, table)
		}
		return nil
	})
}

// ask sends a command to HAProxy, and returns its answer.
func (b *balancer) ask(command string) ([]byte, error) {
	conn, err := net.Dial("tcp", b.stats)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	fmt.Fprintln(conn, command)
	return io.ReadAll(conn)
}

// chooseOnly sends all new connections to one node, until undo is called. Trying until the balancer chooses that node
// does not work: it goes round, and a client that needs as many connections as there are nodes always lands on the same.
func (b *balancer) chooseOnly(t *testing.T, node int) (undo func()) {
	weighOthers := func(weight int) {
		for i := range nodeCount {
			if i == node {
				continue
			}
			complaint, err := b.ask(fmt.Sprintf("set weight gateways/%s %d", nodeName(i), weight))
			if err != nil || len(bytes.TrimSpace(complaint)) > 0 {
				t.Fatalf("set the weight of %s: %v %s", nodeName(i), err, complaint)
			}
		}
	}
	weighOthers(0)
	return func() { weighOthers(1) }
}
