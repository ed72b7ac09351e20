// SPDX-License-Identifier: Apache-2.0

//go:build linux

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestAFarServerSeesTheEndDespiteALostReset(t *testing.T) {
	t.Parallel()
	kit.Need(t, kit.Kernel)

	const web = ", protocol: http, host: app.curfew.test"
	for _, c := range []struct {
		name, settings string
		kill           func(*testing.T, *harness.Agent)
	}{
		{"tcp", "", killAlice},
		{"http", web, killAlice},
		{"slow-enforcer", web, killAliceSlowly},
		{"one-connection", web, killConnectionSlowly},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			testLostReset(t, c.settings, c.kill)
		})
	}
}

func killAlice(t *testing.T, agent *harness.Agent) { agent.MustCurfew(t, "kill", "--subject", "alice") }

func killAliceSlowly(t *testing.T, agent *harness.Agent) { killSlowly(t, agent, "--subject", "alice") }

func killConnectionSlowly(t *testing.T, agent *harness.Agent) {
	found, _ := agent.KillJSON(t, "--subject", "alice", "--dry-run")
	if len(found.Connections) != 1 {
		t.Fatalf("connections: %+v", found.Connections)
	}

	killSlowly(t, agent, "--connection", fmt.Sprint(found.Connections[0].ID))
}

// killSlowly holds up the enforcer, so that the proxy closes the upstream's socket before that is destroyed.
func killSlowly(t *testing.T, agent *harness.Agent, selector ...string) {
	harness.Signal(t, agent.EnforcerPID(), syscall.SIGSTOP)
	operator := agent.Operator()
	kill := operator.Background(t, operator.Command(t, append([]string{"kill"}, selector...)...))
	kit.Eventually(t, "the close", func() bool { return strings.Contains(agent.Log(), "connection closed") })

	harness.Signal(t, agent.EnforcerPID(), syscall.SIGCONT)
	select {
	case <-kill.Exited():
	case <-time.After(harness.Timeout):
		t.Fatal("the kill does not end")
	}
}

func testLostReset(t *testing.T, settings string, kill func(*testing.T, *harness.Agent)) {
	line := netfault.NewLine(t, 100*time.Millisecond)
	listener := kit.Must(line.Far.Listen(line.FarIP.String() + ":80"))(t)
	defer listener.Close()

	address := unusedAddress(t)
	agent := harness.Start(t, harness.Config{Services: service("app", address, listener.Addr().String(), settings)})
	_, alice := agent.CreateSession(t, "alice", time.Hour)
	client := kit.Must(dialTLS(t, address, alice))(t)
	_, _ = io.WriteString(client, "GET / HTTP/1.1\r\nHost: app.curfew.test\r\n\r\n")

	_ = listener.SetDeadline(time.Now().Add(harness.Timeout))
	server := kit.Must(listener.Accept())(t)
	defer server.Close()

	_ = server.SetDeadline(time.Now().Add(harness.Timeout))
	kit.Must(http.ReadRequest(bufio.NewReader(server)))(t)

	// A late acknowledgement would get a reset of its own.
	kit.Eventually(t, "a quiet line", func() bool { return tcpstate.Of(server).SinceData > 500*time.Millisecond })

	resume := line.Pause()
	kill(t, agent)
	resume()
	probe.MustEnd(t, server)

	_ = listener.SetDeadline(time.Now().Add(4 * time.Second)) // the next repeat finds no connection
	if extra, err := listener.Accept(); err == nil {
		extra.Close()
		t.Error("the server has got a new connection")
	}
}
