// SPDX-License-Identifier: Apache-2.0

package client

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	connprobe "github.com/curfew-proxy/curfew/test/kit/probe"
)

func signInAgain(t *testing.T, a *fakeAgent, agent *Agent) {
	t.Helper()
	next := api.Session{ID: session.NewID(), State: api.StateLive, Left: api.Seconds(time.Hour)}
	a.mu.Lock()
	a.session = next
	a.mu.Unlock()

	key, err := NewKey()
	if err != nil || agent.Store.SaveLogin(key, next) != nil {
		t.Fatal("no sign-in", err)
	}
}

func TestLastingPortWorksAfterTheNextSignIn(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	startUp(t, agent)

	logs := map[string]*lines{} // by address
	serve := func() string {
		log := &lines{}
		tunnel, err := OpenLastingTunnel(t.Context(), agent, "db", log)
		if err != nil {
			t.Fatal(err)
		}

		addr, _, _ := serveTunnel(t, tunnel)
		logs[addr] = log
		return addr
	}

	connprobe.MustWork(t, dial(t, serve()))
	a.kill("laptop stolen")
	serve() // as after a reboot

	for addr, log := range logs {
		if echoes(t, addr) {
			t.Error("the port works without a session")
		}
		kit.Eventually(t, "the reason", func() bool { return strings.Contains(log.String(), "laptop stolen") })
	}
	if _, err := OpenLastingTunnel(t.Context(), agent, "typo", &lines{}); err == nil {
		t.Error("an unknown service gets a port")
	}

	signInAgain(t, a, agent)
	for addr, log := range logs {
		if !echoes(t, addr) {
			t.Errorf("the port does not work after the sign-in:\n%s", log)
		}
	}
}
