// SPDX-License-Identifier: Apache-2.0

package client

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var (
	dbWithPasswords = api.Service{Name: "db", Protocol: "postgres"}
	dbWithAccounts  = api.Service{Name: "db", Protocol: "postgres", Accounts: &[]string{"reader"}}
	sshWithAccounts = api.Service{Name: "prod", Protocol: "ssh", Accounts: &[]string{"deploy"}}
)

// actLikeMacOS checks only the ports of databases with accounts, and does so with lsof.
func actLikeMacOS(t *testing.T) {
	kit.Need(t, kit.OtherUsers)
	peers.Need(t, "lsof", "bash")

	checksOwner = false
	t.Cleanup(func() { checksOwner = ChecksOwner })
}

// echoesForOtherProcess is echoes in a process of another user.
func echoesForOtherProcess(t *testing.T, addr string) bool {
	const script = `exec 3<>"/dev/tcp/${0/://}" && printf 12345678 >&3 && head -c 8 <&3`

	cmd := exec.CommandContext(t.Context(), "bash", "-c", script, addr)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 12345, Gid: 12345}}
	out, _ := cmd.Output() // empty after a refusal
	return string(out) == "12345678"
}

func TestMacKeepsOthersOnlyFromDatabasesWithAccounts(t *testing.T) {
	actLikeMacOS(t)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.offer(dbWithAccounts, sshWithAccounts)

	for _, allow := range []bool{false, true} {
		tunnel, log := openTunnel(t, a)
		tunnel.AllowOtherUsers = allow
		connected, _, _ := serveTunnel(t, tunnel)
		u := startUpFor(t, signedIn(t, a), allow, false)

		for addr, shared := range map[string]bool{connected: allow, u.Services["db"]: allow, u.Services["prod"]: true} {
			if own, others := echoes(t, addr), echoesForOtherProcess(t, addr); !own || others != shared {
				t.Errorf("others allowed: %t; %s serves the user: %t, others: %t; %+v", allow, addr, own, others, u.Up)
			}
		}
		if slices.Equal(u.Private, []string{"db"}) == allow {
			t.Errorf("others allowed: %t; private ports: %v", allow, u.Private)
		}
		kit.Eventually(t, "both ports to tell the user", func() bool {
			return allow || strings.Count(log.String()+u.saw.String(), "--allow-other-users") == 2
		})
	}
}

func TestMacPortBecomesPrivateWithAccounts(t *testing.T) {
	actLikeMacOS(t)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.offer(dbWithPasswords)
	u := startUp(t, signedIn(t, a))
	db := u.Services["db"]
	if !echoesForOtherProcess(t, db) {
		t.Error("the port is private without accounts")
	}

	a.offer(dbWithAccounts)
	if echoesForOtherProcess(t, db) {
		t.Error("the port serves by the old description")
	}
	if now, err := RunningUp(t.Context(), u.home); err != nil || !echoes(t, db) || echoesForOtherProcess(t, db) {
		t.Errorf("after a refresh: %+v, %v", now, err)
	}
}

func TestLastingPortBecomesPrivateWithAccounts(t *testing.T) {
	kit.SkipIfShort(t, "waits for the port to notice a sign-in")
	actLikeMacOS(t)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.offer(dbWithPasswords)
	tunnel, _ := openTunnel(t, a)
	tunnel.lasting = true
	db, _, _ := serveTunnel(t, tunnel)
	if !echoesForOtherProcess(t, db) {
		t.Error("the port is private without accounts")
	}

	a.offer(dbWithAccounts)
	signInAgain(t, a, tunnel.agent)
	kit.Eventually(t, "the port to serve the user", func() bool { return echoes(t, db) })
	if echoesForOtherProcess(t, db) {
		t.Error("the port serves others")
	}
}

// networkListener is on loopback, and claims not to be.
type networkListener struct{ *net.TCPListener }

func (networkListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero} }

func TestSharedPortsBecomePrivateWithAccounts(t *testing.T) {
	kit.Need(t, kit.OtherUsers)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	onNetwork := func() string {
		tunnel, _ := openTunnel(t, a)
		l, err := listenLocal(0)
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan error, 1)
		go func() { served <- tunnel.Serve(t.Context(), networkListener{l.(*net.TCPListener)}) }()
		t.Cleanup(func() { <-served })
		return l.Addr().String()
	}
	restartUp := func() *runningUp {
		_ = StopUp(t.Context(), agent.Store.home)                   // at first, none runs
		_ = os.Remove(filepath.Join(agent.Store.home, privateFile)) // as after an older version
		return startUp(t, agent)
	}
	a.offer(dbWithPasswords)
	restartUp()
	ports := []string{restartUp().Services["db"], onNetwork()}
	for _, addr := range ports {
		if !echoesForOthers(t, addr) {
			t.Errorf("%s is private without accounts", addr)
		}
	}
	a.offer(dbWithAccounts)
	for _, addr := range ports {
		if echoesForOthers(t, addr) {
			t.Errorf("%s serves others by the old description", addr)
		}
	}
	u := restartUp()
	for _, addr := range []string{u.Services["db"], onNetwork()} {
		if echoesForOthers(t, addr) || !echoes(t, addr) || len(u.Private) != 1 {
			t.Errorf("%s is not private from the start; %+v", addr, u.Up)
		}
	}
}

func TestMacKeepsOthersFromKubernetes(t *testing.T) {
	actLikeMacOS(t)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.offer(api.Service{Name: "db", Protocol: api.ProtocolKubernetes})

	tunnel, _ := openTunnel(t, a)
	connected, _, _ := serveTunnel(t, tunnel)
	for _, addr := range []string{connected, startUp(t, signedIn(t, a)).Services["db"]} {
		if own, others := echoes(t, addr), echoesForOtherProcess(t, addr); !own || others {
			t.Errorf("%s serves the user: %t, others: %t", addr, own, others)
		}
	}
}
