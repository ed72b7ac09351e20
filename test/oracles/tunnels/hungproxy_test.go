// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The proxy goes on only after the programs have seen the end. A client that had first given up its question would
// never learn the reason.
func TestProgramsSeeTheEndWhileTheProxyHangs(t *testing.T) {
	t.Parallel()
	site := newSite(t, service("echo", peers.StartEcho(t)), "sessions: {idle_timeout: 6s}")
	proxy := site.ProxyPID(t)
	l := newLaptop(t, site, nil)
	up, ports := l.startUp()

	piped, keyboard := l.shell("curfew connect --stdio echo | { cat; echo the end; }")
	kit.Must(io.WriteString(keyboard, "hello\n"))(t)
	command, _ := l.shell("curfew connect echo -- " +
		"bash -c 'exec 3<>/dev/tcp/{host}/{port}; echo hello >&3; cat <&3; echo the end'")
	harness.WaitText(t, "hello", piped.Output)
	harness.WaitText(t, "hello", command.Output)
	conn := l.open(ports["echo"])
	probe.MustWork(t, conn)

	harness.Signal(t, proxy, syscall.SIGSTOP)
	harness.WaitText(t, "the end", piped.Output)
	harness.WaitText(t, "the end", command.Output)
	if _, err := probe.ReadToEnd(t, conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("want a reset, got %v", err)
	}

	harness.Signal(t, proxy, syscall.SIGCONT)
	for _, client := range []*peers.Process{up, piped, command} {
		harness.WaitText(t, "run `curfew login`", client.Output)
	}
}

// The tunnel of a web application gets only a reset, as from a proxy that hangs. The order matters to ssh, which ends
// its ProxyCommand at the end of the stream.
func TestAFarUserGetsTheReasonBeforeTheEnd(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(app.Close)
	site := newSite(t, service("wiki", app.Listener.Addr().String(), "protocol: http", "host: wiki.test"), "")
	l := newLaptop(t, site, netfault.NewLine(t, 800*time.Millisecond))

	program, keyboard := l.shell("curfew connect --stdio wiki 2>~/reason | cat - ~/reason")
	kit.Must(io.WriteString(keyboard, "GET / HTTP/1.1\r\nHost: wiki.test\r\n\r\n"))(t)

	killConnection(t, site, "far away")
	harness.WaitText(t, "far away", program.Output)
}
