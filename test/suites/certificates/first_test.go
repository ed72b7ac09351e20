// SPDX-License-Identifier: Apache-2.0

//go:build linux

package certificates

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func selfMade(t *testing.T) harness.Config {
	return harness.Config{Services: fmt.Sprintf("  - {name: echo, upstream: %s, allow: 'true'}\n", peers.StartEcho(t))}
}

// pinned returns a function that sends a request as a user who has compared the agent's present fingerprint.
func pinned(t *testing.T, agent *harness.Agent) (ask func() error) {
	address, err := client.ParseAddress(agent.Gateway)
	kit.Check(t, err)
	config := client.Config{Home: t.TempDir(), Agent: address,
		Confirm: func(api.Fingerprint) (bool, error) { return true, nil }}

	ask = func() error {
		user, err := client.Connect(t.Context(), config)
		kit.Check(t, err)
		_, err = user.Info(t.Context())
		return err
	}
	kit.Check(t, ask())
	return ask
}

func mustWarn(t *testing.T, agent *harness.Agent, want string, args ...string) {
	t.Helper()
	said := agent.MustCurfew(t, append(args, "--run", agent.Dir+"/run")...).Stderr
	if !strings.Contains(said, want) || want == "" && strings.Contains(said, "warning: new ") {
		t.Errorf("curfew %v should warn of %q:\n%s", args, want, said)
	}
}

func TestMemberNeedsTheEndorsementOfAnAuthority(t *testing.T) {
	t.Parallel()
	config := selfMade(t)
	config.Extra = fmt.Sprintf("cluster: {listen: '%s:%d'}", host, peers.FreePort(t))
	authority := harness.Start(t, config)
	cluster := harness.Cluster{Nodes: []*harness.Node{{Agent: authority}}}
	config.Extra = fmt.Sprintf("cluster: {listen: '%s:%d'}", host, peers.FreePort(t))
	config.Args = []string{"--join", cluster.Token(t)}
	member := harness.Start(t, config)
	ask := pinned(t, member)
	mustWarn(t, member, "", "reload", "--dry-run")

	ca := selfsigned.NewIssuer(t)
	for _, agent := range []*harness.Agent{authority, member} {
		dir := t.TempDir()
		overwrite(t, dir, ca.For(t, host))
		text, err := os.ReadFile(agent.ConfigPath())
		kit.Check(t, err)
		kit.Check(t, os.WriteFile(agent.ConfigPath(), append(text, "tls: "+pairIn(dir)...), 0o600))
	}

	mustWarn(t, member, "install it on an authority node first", "reload", "--dry-run")
	mustWarn(t, member, "install it on an authority node first", "reload")
	if !probe.IsEnd(t, ask()) {
		t.Error("a member has vouched for itself")
	}

	mustWarn(t, authority, "a copy of the old ca.pem", "upgrade")
	harness.Eventually(t, "the member to pass the endorsement on", ask)
}

func TestAddressWithoutAPort(t *testing.T) {
	t.Parallel()
	const ip = "127.0.4.43"
	find := func(home, text, wantPort string) client.Address {
		t.Helper()
		got, err := client.FindAddress(t.Context(), home, text)
		if err != nil || got.String() != ip+wantPort {
			t.Errorf("%s leads to %s, not to %s: %v", text, got, wantPort, err)
		}
		return got
	}
	meet := func(port string) (*harness.Agent, string) {
		config := selfMade(t)
		config.Gateway = ip + port
		agent := harness.Start(t, config)

		home := t.TempDir()
		_, err := client.Connect(t.Context(), client.Config{Home: home, Agent: find(home, "https://"+ip, port),
			Confirm: func(api.Fingerprint) (bool, error) { return true, nil }})
		kit.Check(t, err)
		return agent, home
	}

	_, alice := meet(":443")
	find(alice, ip+":8443", ":8443")
	usual, bob := meet(":8443")
	find(alice, ip, ":443")
	usual.Stop(t)
	find(bob, ip, ":8443")
}

func TestNewPortIsAnnounced(t *testing.T) {
	t.Parallel()
	config := selfMade(t)
	agent := harness.Start(t, config)

	config.URL = "https://" + agent.Gateway // a balancer takes that address
	agent.Gateway = fmt.Sprintf("%s:%d", host, peers.FreePort(t))
	agent.Configure(t, config)
	mustWarn(t, agent, "", "reload", "--dry-run")

	config.URL = ""
	agent.Configure(t, config)
	mustWarn(t, agent, "`curfew login "+agent.Gateway+"`", "reload", "--dry-run")
	mustWarn(t, agent, "`curfew login "+agent.Gateway+"`", "upgrade")
}
