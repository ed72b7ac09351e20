// SPDX-License-Identifier: Apache-2.0

//go:build linux

package e2e

import (
	"bufio"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/tcpstate"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/internal/netfault"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestAFarServerSeesTheEndDespiteALostReset(t *testing.T) {
	t.Parallel()
	kit.Need(t, kit.Kernel)

	for name, settings := range map[string]string{"tcp": "", "http": ", protocol: http, host: app.curfew.test"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testLostReset(t, settings)
		})
	}
}

func testLostReset(t *testing.T, settings string) {
	line := netfault.NewLine(t, 100*time.Millisecond)
	listener, err := line.Far.Listen(line.FarIP.String() + ":80")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	address := unusedAddress(t)
	agent := harness.Start(t, harness.Config{Services: service("app", address, listener.Addr().String(), settings)})
	_, alice := agent.CreateSession(t, "alice", time.Hour)
	client, err := dialTLS(t, address, alice)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(client, "GET / HTTP/1.1\r\nHost: app.curfew.test\r\n\r\n")

	_ = listener.SetDeadline(time.Now().Add(harness.Timeout))
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	_ = server.SetDeadline(time.Now().Add(harness.Timeout))
	if _, err := http.ReadRequest(bufio.NewReader(server)); err != nil {
		t.Fatal(err)
	}

	// A late acknowledgement would get a reset of its own.
	kit.Eventually(t, "a quiet line", func() bool { return tcpstate.Of(server).SinceData > 500*time.Millisecond })

	resume := line.Pause()
	agent.MustCurfew(t, "kill", "--subject", "alice")
	resume()
	probe.MustEnd(t, server)

	_ = listener.SetDeadline(time.Now().Add(4 * time.Second)) // the next repeat finds no connection
	if extra, err := listener.Accept(); err == nil {
		extra.Close()
		t.Error("the server has got a new connection")
	}
}
