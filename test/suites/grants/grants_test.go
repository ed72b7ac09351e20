// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package grants tests access for a time with real agents and programs.
package grants

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	declared   = `grants: [{name: prod, max: 4h, give: '"security" in identity.groups'}]` + "\n"
	needsGrant = `"prod" in grants`
)

// give gives the grant prod as root, and waits until some other agents have it.
func give(t *testing.T, at *harness.Agent, who string, length time.Duration, others ...*harness.Agent) (id string) {
	t.Helper()
	res, err := at.Control.Grant(t.Context(),
		api.GrantRequest{Who: who, Name: "prod", For: api.Seconds(length), Reason: "INC-" + rand.Text()}) // so it's no retry
	kit.Check(t, err)

	for _, other := range others {
		awaitGrant(t, other, res.Grant.ID)
	}
	return res.Grant.ID
}

func awaitGrant(t *testing.T, a *harness.Agent, id string) {
	t.Helper()
	harness.Eventually(t, "the grant at "+a.Name, func() error {
		list, err := a.Control.Grants(t.Context())
		for _, g := range list {
			if g.ID == id {
				return nil
			}
		}
		return errors.Join(err, errors.New("it is not listed"))
	})
}

// revoke runs curfew revoke, which must exit with 0. It returns all output.
func revoke(t *testing.T, at *harness.Agent, id string) string {
	t.Helper()
	r := at.MustCurfew(t, "revoke", id, "--reason", "all done", "--wait", harness.Timeout.String())
	return r.Stdout + r.Stderr
}

// holder is a person with a session and a grant.
type holder struct {
	grant string
	tls   *tls.Config // for the service echo
}

func newHolder(t *testing.T, at *harness.Agent, name string, others ...*harness.Agent) holder {
	t.Helper()
	_, files := at.CreateSession(t, name, 8*time.Hour)
	return holder{give(t, at, name, time.Hour, others...), files.TLS(t, "echo")}
}

// dial connects to the service echo, and waits for an answer.
func (h holder) dial(t *testing.T, n *harness.Node) (net.Conn, error) {
	tcp, err := n.Host.Dial("", n.Gateway, harness.Timeout)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { tcp.Close() })

	c := tls.Client(tcp, h.tls)
	return c, probe.Echo(c)
}

func (h holder) connect(t *testing.T, n *harness.Node) net.Conn {
	t.Helper()
	c := kit.Must(h.dial(t, n))(t)
	return c
}

func (h holder) mustBeRefused(t *testing.T, n *harness.Node) {
	t.Helper()
	if _, err := h.dial(t, n); !probe.IsEnd(t, err) {
		t.Errorf("%s admits the holder of %s", n.Name, h.grant)
	}
}

func mustContain(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}
