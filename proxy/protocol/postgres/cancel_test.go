// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

// The pooler's next client would hang. The server is nil, so any use of it fails the test.
func TestAPoolerGetsNoCancelInTheMiddleOfACopy(t *testing.T) {
	c := cancellation{backend: wire.Backend{Pooled: true, Key: make([]byte, minKey)}, incomplete: true}
	if stopped, err := c.stop(t.Context(), nil); stopped != 1 || err != nil {
		t.Errorf("%d stopped: %v", stopped, err)
	}
}

// stubbornServer takes cancel requests, and goes on with its statement.
type stubbornServer struct {
	wire.Server
	onDial func()
}

func (s stubbornServer) Dial(context.Context) (wire.Conn, error) {
	s.onDial()
	return &wiretest.Conn{}, nil
}

func (stubbornServer) Ended(time.Duration) bool { return false }

func (stubbornServer) AwaitTurn(context.Context) {}

func (stubbornServer) NoteSending() {}

func (stubbornServer) TLS() wire.TLSPolicy { return wire.TLSPolicy{} }

// A busy server can answer the first request late. After a reset, its statement would be reported for an hour.
func TestListeningEndsOnlyAfterTheLastCancel(t *testing.T) {
	tracker := new(tracker)
	c := cancellation{backend: wire.Backend{Key: make([]byte, minKey)}, stubborn: &tracker.stubborn, owesAnswer: true}

	var awaitable []bool
	server := stubbornServer{onDial: func() { awaitable = append(awaitable, tracker.Awaitable(false)) }}
	if err := c.request(t.Context(), server, 2); err != errNotShown || !slices.Equal(awaitable, []bool{true, true}) {
		t.Errorf("awaitable before each request: %v; %v", awaitable, err)
	}
	if tracker.Awaitable(false) {
		t.Error("the connection of a statement that catches cancels would not be reset")
	}
}

// fullServer takes one cancel request, and then no more connections.
type fullServer struct {
	stubbornServer
	dials *int
}

func (s fullServer) Dial(ctx context.Context) (wire.Conn, error) {
	*s.dials++
	if *s.dials > 1 {
		return nil, context.DeadlineExceeded
	}
	return s.stubbornServer.Dial(ctx)
}

func TestListeningEndsIfAnIgnoredCancelCannotBeRepeated(t *testing.T) {
	for earlierDials, wantAwaitable := range []bool{false, true} { // in the second case, no request was delivered
		tracker := new(tracker)
		c := cancellation{backend: wire.Backend{Key: make([]byte, minKey)}, stubborn: &tracker.stubborn, owesAnswer: true}

		err := c.request(t.Context(), fullServer{stubbornServer{onDial: func() {}}, &earlierDials}, maxCancelRounds)
		if err == nil || tracker.Awaitable(false) != wantAwaitable {
			t.Errorf("got %v; want awaitable: %t", err, wantAwaitable)
		}
	}
}

func TestLoginOfCancelAs(t *testing.T) {
	ok := message('R', "\x00\x00\x00\x00")
	for name, c := range map[string]struct {
		server, sends      string
		noLogin, passwords bool
	}{
		"MD5": {server: message('R', "\x00\x00\x00\x05salt") + ok + message('Z', "I"),
			sends: "md503550f2fef067989673b99f31ce5a050"},
		"a wrong password": {server: message('E', "C28P01\x00Mfailed\x00\x00"), passwords: true},
		"no rule":          {server: message('E', "C28000\x00Mno pg_hba.conf entry\x00\x00"), noLogin: true},
		"no CONNECT":       {server: ok + message('E', "C42501\x00Mdenied\x00\x00"), noLogin: true},
		"a full server":    {server: message('E', "C53300\x00Mfull\x00\x00")},
	} {
		server := &wiretest.Conn{In: []string{c.server}}
		var w sharedLogin
		err := afterRefusal(w.backend, w.open(t.Context(), &scriptedServer{conns: []*wiretest.Conn{server}}, canceller))

		if errors.Is(err, wire.ErrNoLogin) != c.noLogin || errors.Is(err, wire.ErrPassword) != c.passwords {
			t.Errorf("%s: %v", name, err)
		}
		if !strings.Contains(server.Out, c.sends) {
			t.Errorf("%s: the server gets %q", name, server.Out)
		}
	}
}
