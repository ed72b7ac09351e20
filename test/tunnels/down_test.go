// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/internal/netfault"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// A program such as logger has sent a line and exited, long before the handshake with the agent is over.
func TestDownDeliversOrFails(t *testing.T) {
	t.Parallel()
	upstream, received := listen(t), make(chan string, 2)
	peers.Serve(t, upstream, func(c net.Conn) {
		if got, _ := io.ReadAll(c); len(got) > 0 {
			received <- string(got)
		}
	})
	line := netfault.NewLine(t, 300*time.Millisecond)
	l := newLaptop(t, newSite(t, service("syslog", upstream.Addr().String()), ""), line)
	send := func(port string) {
		c := l.open(port)
		_, err := io.WriteString(c, "hello")
		must(t, errors.Join(err, c.Close()))
	}
	up := func() string {
		var up struct{ Services map[string]string }
		l.decode(&up, "up", "--allow-other-users") // older kernels do not know the user of a closed socket
		return up.Services["syslog"]
	}
	t.Cleanup(func() { l.run(l.curfew("down")) })

	send(up())
	l.expect(l.curfew("down"), 0, "the ports are closed")
	kit.Eventually(t, "the line has arrived", func() bool { return len(received) == 1 })

	port := up()
	defer line.Pause()()
	send(port)
	if r := l.run(l.curfew("down")); r.Code != 1 || !strings.Contains(r.Stdout, "the ports are closed") ||
		!strings.Contains(r.Stderr, "syslog may not have received") {
		t.Errorf("down without a network: %+v", r)
	}
}
