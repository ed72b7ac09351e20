// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// signedInMachine starts an agent with services and more settings, and signs a machine in.
func signedInMachine(t *testing.T, services, more string) *harness.Laptop {
	t.Helper()

	issuer := harness.NewIssuer(t)
	agent := harness.Start(t, harness.Config{Services: services, Extra: more + issuer.YAML()})

	m := agent.NewLaptop(t)
	m.SignInWithToken(t, agent.Gateway, issuer.Token(t, "job", nil))
	return m
}

func unusedAddress(t *testing.T) string { return fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t)) }

// After Ctrl-C, psql opens a second connection to cancel its statement.
func TestInterruptLeavesThePortOpen(t *testing.T) {
	t.Parallel()
	m := signedInMachine(t, service("echo", unusedAddress(t), startEcho(t).addr, ""), "")
	const script = `trap 'trap "" INT; exec 3<>/dev/tcp/{host}/{port}; echo cancelled >&3; head -1 <&3; exit' INT
		echo ready; while kill -0 $PPID; do sleep 0.1; done`
	for _, sign := range []int{1, -1} { // curfew alone, and its process group
		cmd := m.Command(t, "connect", "echo", "--", "bash", "-c", script)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		p := peers.Start(t, cmd)
		harness.WaitText(t, "ready", p.Output)
		harness.Signal(t, sign*p.Process.Pid, syscall.SIGINT)
		harness.WaitText(t, "cancelled", p.Output)
	}
}

func TestUserReadsThatAServiceIsDownOrFull(t *testing.T) {
	t.Parallel()
	echo, dead, small, large := startEcho(t).addr, unusedAddress(t), unusedAddress(t), unusedAddress(t)
	m := signedInMachine(t, service("down", unusedAddress(t), dead, ", protocol: ssh")+
		service("small", small, echo, ", max_connections: 1")+service("large", large, echo, ""),
		"sessions: {connections: 2}")
	up := m.Background(t, m.Command(t, "up", "--foreground"))
	harness.WaitText(t, "ADDRESS", up.Output)
	check := func(name, want string) {
		t.Helper()
		for _, way := range [][]string{{"--stdio"}, {"--", "bash", "-c", "cat </dev/tcp/{host}/{port}"}} {
			res := m.Curfew(t, append([]string{"connect", name}, way...)...)
			out := res.Stdout + res.Stderr
			if res.Code == 0 || !strings.Contains(out, want) || strings.Contains(out, dead) {
				t.Errorf("connect %s %s: %+v; want %s", name, way[0], res, want)
			}
		}
		_, rest, _ := strings.Cut(up.Output(), name+" is at ")
		sendText("x")(t, strings.Fields(rest)[0])
		harness.WaitText(t, want, up.Output)
	}
	check("down", "the upstream for down is unreachable")
	mustConnect(t, small, m.Credentials(t))
	check("small", "small has too many connections")
	mustConnect(t, large, m.Credentials(t))
	check("large", "your session has too many connections")
}
