// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var (
	dbWithPasswords = api.Service{Name: "db", Protocol: "postgres"}
	sshWithAccounts = api.Service{Name: "prod", Protocol: "ssh", Accounts: &[]string{"deploy"}}
)

// actLikeMacOS checks the owners of connections with lsof.
func actLikeMacOS(t *testing.T) {
	kit.Need(t, kit.OtherUsers)
	peers.Need(t, "lsof", "bash")

	checksByList = true
	t.Cleanup(func() { checksByList = false })
}

// echoesForOtherProcess is echoes in a process of another user.
func echoesForOtherProcess(t *testing.T, addr string) bool {
	const script = `exec 3<>"/dev/tcp/${0/://}" && printf 12345678 >&3 && head -c 8 <&3`

	cmd := exec.CommandContext(t.Context(), "bash", "-c", script, addr)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 12345, Gid: 12345}}
	out, _ := cmd.Output() // empty after a refusal
	return string(out) == "12345678"
}

func TestMacKeepsOthersFromAllPorts(t *testing.T) {
	actLikeMacOS(t)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.offer(dbWithPasswords, sshWithAccounts)

	for _, allow := range []bool{false, true} {
		tunnel, log := openTunnel(t, a)
		tunnel.AllowOtherUsers = allow
		connected, _, _ := serveTunnel(t, tunnel)
		u := startUpFor(t, signedIn(t, a), allow)

		for _, addr := range []string{connected, u.Services["db"], u.Services["prod"]} {
			if own, others := echoes(t, addr), echoesForOtherProcess(t, addr); !own || others != allow {
				t.Errorf("others allowed: %t; %s serves the user: %t, others: %t; %+v", allow, addr, own, others, u.Up)
			}
		}
		if slices.Equal(u.Private, []string{"db", "prod"}) == allow {
			t.Errorf("others allowed: %t; private ports: %v", allow, u.Private)
		}
		kit.Eventually(t, "all ports to tell the user", func() bool {
			return allow || strings.Count(log.String()+u.saw.String(), "--allow-other-users") == 3
		})
	}
}

func TestUpStopsIfItCannotCheckOwners(t *testing.T) {
	actLikeMacOS(t)
	t.Setenv("PATH", t.TempDir())
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // in case the ports open
	defer cancel()
	err := RunUp(ctx, UpConfig{Home: agent.Store.home, Agent: agent, Output: newRunningUp(agent.Store.home)})
	if got := describe(err); !strings.Contains(got, "lsof") || !strings.Contains(got, "--allow-other-users") {
		t.Errorf("the error names neither the cause nor the flag: %s", got)
	}

	if u := startUpFor(t, agent, true); !echoes(t, u.Services["db"]) {
		t.Error("the flag doesn't help")
	}
}

// networkListener is on loopback, and claims not to be.
type networkListener struct{ *net.TCPListener }

func (networkListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero} }

func TestPortOutsideLoopbackIsPrivate(t *testing.T) {
	kit.Need(t, kit.OtherUsers)
	a, _ := newFakeAgent(t, "127.0.0.1:0")

	for _, allow := range []bool{false, true} {
		tunnel, _ := openTunnel(t, a)
		tunnel.AllowOtherUsers = allow
		l, err := listenLocal(0)
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan error, 1)
		go func() { served <- tunnel.Serve(t.Context(), networkListener{l.(*net.TCPListener)}) }()
		t.Cleanup(func() { <-served })

		if own, others := echoes(t, l.Addr().String()), echoesForOthers(t, l.Addr().String()); !own || others != allow {
			t.Errorf("others allowed: %t; the port serves the user: %t, others: %t", allow, own, others)
		}
	}
}
