// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/tls"
	"errors"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	connprobe "github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestConnectFollowsOnlyTheSamePersonsSignIn(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.session.Identity.Subject = "alice"
	keys := make(chan session.Key, 1)
	a.setService(func(c *tls.Conn) {
		keys <- session.KeyOf(c.ConnectionState().PeerCertificates[0])
		echo(c)
	})
	tunnel, _ := openTunnel(t, a)
	addr, result, _ := serveTunnel(t, tunnel)

	keyInUse := func() session.Key {
		connprobe.MustWork(t, dial(t, addr))
		return <-keys
	}
	signIn := func(subject string) session.Key {
		key, err := NewKey()
		next := api.Session{ID: session.NewID(), State: api.StateLive}
		next.Identity.Subject = subject
		if err != nil || tunnel.agent.Store.SaveLogin(key, next) != nil {
			t.Fatal("no sign-in", err)
		}
		return key.ID()
	}

	keyInUse()
	second := signIn("alice")
	if keyInUse() != second {
		t.Error("a new connection has the old key")
	}
	signIn("bob")
	if keyInUse() != second {
		t.Error("a new connection has another person's key")
	}

	a.kill("over")
	if err := <-result; !errors.As(err, new(*EndedError)) {
		t.Errorf("without a newer session of the person, Serve = %v", err)
	}
}
