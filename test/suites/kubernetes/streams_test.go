// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"fmt"
	"net"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// withSPDY makes kubectl use no websocket.
const withSPDY = "export KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false KUBECTL_PORT_FORWARD_WEBSOCKETS=false; "

// A streamKind opens a stream of kubectl, and returns when it works. The prefix is for kubectl.
type streamKind func(l *laptop, prefix string) *running

// streamKinds has all that last.
var streamKinds = map[string]streamKind{
	"exec":                   openShell,
	"exec with SPDY":         spdyOf(openShell),
	"port-forward":           openPortForward,
	"port-forward with SPDY": spdyOf(openPortForward),
	"logs -f":                openLogs,
	"get -w":                 openWatch,
}

func spdyOf(open streamKind) streamKind {
	return func(l *laptop, prefix string) *running { return open(l, withSPDY+prefix) }
}

func openShell(l *laptop, prefix string) *running {
	shell := l.start(prefix + "kubectl exec -i shell -- sh")
	fmt.Fprintln(shell.keyboard, "echo $((6 * 7))")
	shell.await("42")
	return shell
}

func openPortForward(l *laptop, prefix string) *running {
	forward := l.start(prefix + "kubectl port-forward shell :7")
	probe.MustWork(l.t, forward.dial())
	return forward
}

// dial connects to a port-forward.
func (r *running) dial() net.Conn {
	conn := kit.Must(net.Dial("tcp", r.await(`Forwarding from (127\S+)`)))(r.t)
	r.t.Cleanup(func() { conn.Close() })
	return conn
}

func openLogs(l *laptop, prefix string) *running {
	logs := l.start(prefix + "kubectl logs -f shell")
	logs.await("line 2")
	return logs
}

// openWatch needs cluster.makeEvents.
func openWatch(l *laptop, prefix string) *running {
	watch := l.start(prefix + "kubectl get -w configmap beat")
	watch.await("(?s)beat.*beat")
	return watch
}

// makeEvents changes the ConfigMap "beat" every second, until the end of the test.
func (c *cluster) makeEvents(t testing.TB) {
	c.administer(t, "kubectl create configmap beat")

	cmd := c.script(`n=0; while sleep 1; do n=$((n + 1)); kubectl annotate --overwrite configmap beat n=$n || true; done`)
	cmd.SysProcAttr = ownProcesses()
	peers.Start(t, cmd)
}
