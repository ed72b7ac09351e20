// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	connprobe "github.com/curfew-proxy/curfew/test/kit/probe"
)

// runningUp is a `curfew up` in this process.
type runningUp struct {
	Up
	home     string
	log, saw *lines // what was logged, and what the user was told
	ready    chan Up
	result   chan error
}

func newRunningUp(home string) *runningUp {
	return &runningUp{home: home, log: &lines{}, saw: &lines{}, ready: make(chan Up, 1), result: make(chan error, 1)}
}

func (u *runningUp) Log(text string)    { fmt.Fprintln(u.log, text) }
func (u *runningUp) Notify(text string) { fmt.Fprintln(u.saw, text) }
func (u *runningUp) Ready(up Up) error  { u.ready <- up; return nil }

func startUp(t *testing.T, agent *Agent) *runningUp {
	t.Helper()
	return startUpFor(t, agent, false)
}

func startUpFor(t *testing.T, agent *Agent, others bool) *runningUp {
	t.Helper()
	u := newRunningUp(agent.Store.home)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		u.result <- RunUp(ctx, UpConfig{Home: u.home, Agent: agent, Output: u, AllowOtherUsers: others})
	}()
	t.Cleanup(func() { cancel(); <-ended })
	select {
	case u.Up = <-u.ready:
	case err := <-u.result:
		t.Fatalf("RunUp: %v", err)
	}
	return u
}

// echoes reports whether a service answers at a local address.
func echoes(t *testing.T, addr string) bool {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if errors.Is(err, syscall.ECONNRESET) { // a refusal can come that early
		return false
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return getsEcho(t, c)
}

// getsEcho sends as much as PostgreSQL's shortest request. A port that refuses would wait seconds for the rest.
func getsEcho(t *testing.T, c net.Conn) bool {
	t.Helper()
	return !connprobe.IsRefused(t, c, "12345678")
}

// A port is configured once in a program, and works again after each sign-in. In between, the user reads why it does not.
func TestUpOutlivesSessions(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	u := startUp(t, agent)
	db := u.Services["db"]
	if len(u.Services) != 2 || !echoes(t, db) {
		t.Fatalf("%+v; db does not work", u.Up)
	}
	c := dial(t, db)
	_, _ = c.Write([]byte("x"))
	if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	a.kill("laptop stolen")
	connprobe.MustEnd(t, c)
	for range 3 { // as two connection pools
		if echoes(t, db) || echoes(t, u.Services["cache"]) {
			t.Error("the ports work without a session")
		}
	}
	kit.Eventually(t, "the user knows why", func() bool {
		return strings.Contains(u.saw.String(), "laptop stolen") && strings.Contains(u.saw.String(), "curfew login")
	})
	if n := strings.Count(u.saw.String(), "\n"); n != 1 {
		t.Errorf("the user was told %d times:\n%s", n, u.saw)
	}

	a.mu.Lock()
	a.session = api.Session{ID: session.NewID(), State: api.StateLive, Left: api.Seconds(time.Hour)}
	a.mu.Unlock()
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	if err := agent.Store.SaveLogin(key, a.session); err != nil {
		t.Fatal(err)
	}
	if !echoes(t, db) {
		t.Errorf("the port does not work after signing in again:\n%s%s", u.log, u.saw)
	}
}

// The operator has replaced the agent's key, and the user has confirmed the new one with curfew login --forget.
func TestUpTrustsAConfirmedKey(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	good := *agent.Trust.Pin
	agent.Trust.Pin = &api.Fingerprint{1}
	if err := agent.Store.writeJSON(agentFile, known{Address: a.addr, Trust: agent.Trust}); err != nil {
		t.Fatal(err)
	}
	u := startUp(t, agent)
	if len(u.Services) != 0 || !strings.Contains(u.log.String(), "HAS CHANGED") {
		t.Errorf("%v with an unknown key\n%s", u.Services, u.log)
	}
	if err := agent.Store.writeJSON(agentFile, known{Address: a.addr, Trust: Trust{Pin: &good}}); err != nil {
		t.Fatal(err)
	}
	if signedIn, err := agent.SignedIn(); err != nil || *signedIn.Trust.Pin != good {
		t.Errorf("SignedIn trusts %v: %v", signedIn.Trust.Pin, err)
	}
}

// Only one runs. After it was stopped, the next one can start at once, with the same ports, also before the user signs in.
func TestUpRunsOnce(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	home := agent.Store.home
	if _, err := RunningUp(t.Context(), home); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("RunningUp before the start: %v", err)
	}
	first := startUp(t, agent)
	if err := RunUp(t.Context(), UpConfig{Home: home, Agent: agent}); !errors.Is(err, ErrUp) {
		t.Errorf("a second one: %v", err)
	}
	if up, err := RunningUp(t.Context(), home); err != nil || up.Agent != a.addr || up.Services["db"] != first.Services["db"] {
		t.Errorf("RunningUp: %+v, %v", up, err)
	}
	if err := StopUp(t.Context(), home); err != nil {
		t.Errorf("StopUp: %v", err)
	}
	if err := <-first.result; err != nil {
		t.Errorf("RunUp: %v", err)
	}
	if err := agent.Store.WipeKey(); err != nil {
		t.Fatal(err)
	}
	if next := startUp(t, agent); next.Services["db"] != first.Services["db"] || next.Services["cache"] != first.Services["cache"] {
		t.Errorf("ports %v, then %v", first.Services, next.Services)
	}
}

// The operator has added a service. Commands that ask for the ports get the one of the new service, too.
func TestUpOpensThePortOfANewService(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.mu.Lock()
	a.denied = true
	a.mu.Unlock()
	u := startUp(t, signedIn(t, a))
	a.mu.Lock()
	a.denied = false
	a.mu.Unlock()
	if up, err := RunningUp(t.Context(), u.home); u.Services["db"] != "" || err != nil || !echoes(t, up.Services["db"]) {
		t.Errorf("at first %v, then %v, %v", u.Services, up.Services, err)
	}
}

// The ports follow what the user may use. An agent that does not answer changes nothing.
func TestPortsFollowTheServices(t *testing.T) {
	a, stop := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	ports, err := loadPorts(agent.Store.home, a.addr)
	if err != nil {
		t.Fatal(err)
	}
	log := &lines{}
	f := &forwarder{agent: agent, ports: ports, user: &console{out: log}}
	ctx, cancel := context.WithCancel(t.Context())
	f.start(ctx)
	defer f.run(ctx)
	defer cancel()
	db := f.describe().Services["db"]
	for _, denied := range []bool{true, false} {
		a.mu.Lock()
		a.denied = denied
		a.mu.Unlock()
		f.refresh(ctx)
		if at, open := f.describe().Services["db"]; open == denied || open && at != db {
			t.Errorf("db is denied: %v; its port is %q, and was %q", denied, at, db)
		}
	}
	stop()
	f.refresh(ctx)
	if len(f.describe().Services) != 2 || !strings.Contains(log.String(), "no response from the agent") {
		t.Errorf("after an outage: %v\n%s", f.describe().Services, log)
	}
}

// Colleagues have the same port for a service. Two agents never share one, because a program would reach the wrong database.
func TestPortsAreFixed(t *testing.T) {
	portAt := func(home, agent string) int {
		t.Helper()
		table := &portTable{home: home, agent: addressOf(agent)}
		err := table.change(func() error {
			closeAll(table.assign([]string{"fixed"})["fixed"])
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return table.ports[table.key("fixed")]
	}

	alice := t.TempDir()
	first := portAt(alice, "a")
	if bobs := portAt(t.TempDir(), "a"); bobs != first {
		t.Errorf("alice has %d, bob %d", first, bobs)
	}
	if other := portAt(alice, "b"); other == first {
		t.Errorf("two agents share %d", other)
	}

	occupy(t, "127.0.0.1", first)
	if again := portAt(alice, "a"); again != first {
		t.Errorf("the port was %d, and is %d", first, again)
	}
}

// The operator changes a service while curfew up runs, and while it does not. Only SSH clients read why they are refused.
func TestUpLearnsAChangedService(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.serve = func(*tls.Conn) { a.reset() }
	setProtocol := func(protocol string) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.services = []api.Service{{Name: "db", Protocol: protocol}}
	}
	speaksSSH := func(u *runningUp) bool {
		up, err := RunningUp(t.Context(), u.home) // it asks the agent
		if err != nil {
			t.Fatal(err)
		}
		c, err := net.Dial("tcp", up.Services["db"])
		if err != nil { // the reset can come that early
			return false
		}
		defer c.Close()
		n, _ := c.Read(make([]byte, 1))
		return n > 0
	}
	setProtocol("tcp")
	agent := signedIn(t, a)
	u := startUp(t, agent)
	setProtocol("ssh")
	kit.Eventually(t, "the running one uses the new protocol", func() bool { return speaksSSH(u) })
	_ = StopUp(t.Context(), u.home) // the last connection may still be open
	setProtocol("tcp")
	if speaksSSH(startUp(t, agent)) {
		t.Error("the next one uses the stored protocol")
	}
}
