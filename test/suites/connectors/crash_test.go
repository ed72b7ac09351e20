// SPDX-License-Identifier: Apache-2.0

package connectors

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// With an orderly end of the stream, half an upload would look complete.
func TestACrashResetsBothEnds(t *testing.T) {
	t.Parallel()

	for _, victim := range []string{"connector", "proxy process"} {
		t.Run(victim, func(t *testing.T) {
			listener := kit.Must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
			defer listener.Close()
			m := newSite(t, service("raw", listener.Addr().String()))
			connector := m.connect("web17", allowing(listener.Addr().String()))

			client := kit.Must(m.dial(m.alice, "raw.web17"))(t)
			kit.Check(t, listener.SetDeadline(time.Now().Add(kit.Patience)))
			server := kit.Must(listener.Accept())(t)
			defer server.Close()
			kit.Check(t, server.SetDeadline(time.Now().Add(kit.Patience)))

			// No byte is left unread, because that alone would cause a reset.
			go func() { _, _ = io.CopyN(server, server, 1) }()
			probe.MustWork(t, client)

			if victim == "connector" {
				stop(t, connector)
			} else {
				harness.Signal(t, m.ProxyPID(t), syscall.SIGKILL)
			}

			for name, end := range map[string]net.Conn{"client": client, "server": server} {
				if _, err := probe.ReadToEnd(t, end); !errors.Is(err, syscall.ECONNRESET) {
					t.Errorf("the stream to the %s ends with the error %v, want a reset", name, err)
				}
			}
		})
	}
}
