// SPDX-License-Identifier: Apache-2.0

package client

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
)

var (
	dbWithPasswords = api.Service{Name: "db", Protocol: "postgres"}
	dbWithAccounts  = api.Service{Name: "db", Protocol: "postgres", Accounts: &[]string{"reader"}}
	sshWithAccounts = api.Service{Name: "prod", Protocol: "ssh", Accounts: &[]string{"deploy"}}
)

// actLikeMacOS turns off the check of a port's user.
func actLikeMacOS(t *testing.T) {
	checksOwner = false
	t.Cleanup(func() { checksOwner = ChecksOwner })
}

func TestUncheckedPortNeedsTheFlagForAccounts(t *testing.T) {
	actLikeMacOS(t)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.offer(dbWithAccounts, sshWithAccounts)
	for _, allow := range []bool{false, true} {
		tunnel, _ := openTunnel(t, a)
		tunnel.AllowOtherUsers = allow
		addr, _, _ := serveTunnel(t, tunnel)
		if err := tunnel.CheckPort(); (err == nil) != allow || echoes(t, addr) != allow {
			t.Errorf("connect, others allowed: %t: %v", allow, err)
		}
		u := startUpFor(t, signedIn(t, a), allow, false)
		if _, open := u.Services["db"]; open != allow || slices.Contains(u.Withheld, "db") == allow ||
			strings.Contains(u.log.String(), "--allow-other-users") == allow || !echoes(t, u.Services["prod"]) {
			t.Errorf("up, others allowed: %t: %+v\n%s", allow, u.Up, u.log)
		}
	}
}

func TestUncheckedPortClosesWhenItsServiceGainsAccounts(t *testing.T) {
	actLikeMacOS(t)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.offer(dbWithPasswords)
	u := startUp(t, signedIn(t, a))
	a.offer(dbWithAccounts)
	if echoes(t, u.Services["db"]) {
		t.Error("the port serves by the old description")
	}
	if now, err := RunningUp(t.Context(), u.home); err != nil || len(now.Services) > 0 || len(now.Withheld) != 1 {
		t.Errorf("after a refresh: %+v, %v", now, err)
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
