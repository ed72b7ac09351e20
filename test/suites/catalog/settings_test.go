// SPDX-License-Identifier: Apache-2.0

//go:build linux

package catalog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func TestDifferentSettingsAreReported(t *testing.T) {
	t.Parallel()
	a := first(t, echo(t))
	b := join(t, a.Agent, echo(t), "sessions: {absolute_timeout: 5m}\n")
	b.change(t, "'true'", "'false'")
	for _, want := range []string{`the "sessions" section differs`, "the rule for service echo differs"} {
		shows(t, a.Agent, want, "nodes")
		shows(t, a.Agent, want, "status")
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", a.Socket) }}}
	answer := kit.Must(client.Get("http://agent/metrics"))(t)
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); !bytes.Contains(text, []byte(`curfew_problems{about="settings"} 2`)) {
		t.Errorf("no metric:\n%s", text)
	}

	b.change(t, "'false'", "'true'")
	b.change(t, "5m", "720m")
	harness.Eventually(t, "equal settings", func() error {
		if out := a.Curfew(t, "nodes").Stdout; strings.Contains(out, "differs") {
			return errors.New(out)
		}
		return nil
	})
}

func TestOnlyTheNodeOfASignInSetsItsLimits(t *testing.T) {
	t.Parallel()
	d := sso.Deploy(t, echo(t), "", clusterYAML(t))
	provider := sso.ProviderYAML(t, d.Provider.Issuer, ", revalidate: {every: 1s, grace: 1s}", "")
	host := join(t, d.Agent, echo(t), provider)
	conn := mustTunnel(t, host.Agent, sso.SignedIn(t, d.Agent, "alice").Credentials(t), "echo")

	clock, _ := host.CreateSession(t, "clock", 5*time.Second) // it outlasts the host's limit
	harness.Eventually(t, "the end of the short session", func() error {
		if s, err := host.Control.Session(t.Context(), clock.ID.String()); err != nil || s.Ended == nil {
			return errors.Join(err, errors.New("it lives"))
		}
		return nil
	})
	if err := probe.Echo(conn); err != nil {
		t.Fatalf("the host's revalidate has ended the gateway's session: %v", err)
	}
	host.change(t, provider, "")
	if err := probe.Echo(conn); err != nil {
		t.Fatalf("a host that gives up the provider has ended the gateway's session: %v", err)
	}
	d.Reconfigure(t, "providers:\n ", "#")
	sso.MustAudit(t, host.Agent, "end", "provider was removed")
}

func TestHostEndsTheSessionsOfALostGateway(t *testing.T) {
	t.Parallel()
	t.Run("by the gateway's revalidate", func(t *testing.T) {
		d := sso.Deploy(t, echo(t), ", revalidate: {every: 1s, grace: 5s}", clusterYAML(t))
		host := join(t, d.Agent, echo(t), "")
		conn := mustTunnel(t, host.Agent, sso.SignedIn(t, d.Agent, "alice").Credentials(t), "echo")
		d.Agent.Stop(t)
		shows(t, host.Agent, "no node checked it with the provider", "sessions", "list", "--all", "-o", "json")
		probe.MustEnd(t, conn)
	})
	t.Run("when no member has the provider", func(t *testing.T) {
		d := sso.Deploy(t, echo(t), "", clusterYAML(t))
		host := join(t, d.Agent, echo(t), "")
		conn := mustTunnel(t, host.Agent, sso.SignedIn(t, d.Agent, "alice").Credentials(t), "echo")
		d.Agent.MustCurfew(t, "cluster", "promote", host.Name)
		d.Agent.Stop(t)
		host.MustCurfew(t, "cluster", "remove", d.Agent.Name)
		sso.MustAudit(t, host.Agent, "end", "provider was removed")
		probe.MustEnd(t, conn)
	})
}
