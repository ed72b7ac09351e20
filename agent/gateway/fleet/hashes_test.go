// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
)

func TestReplicasDriftByTheValuesInEffect(t *testing.T) {
	byDefault := ruleHash(config.Service{Protocol: config.ProtocolSSH, ProtocolByDefault: true,
		IdleCounts: config.IdleCountsPerson})

	for _, tc := range []struct {
		protocol, counts string
		wantDrift        bool
	}{
		{config.ProtocolSSH, config.IdleCountsPerson, false},
		{config.ProtocolSSH, config.IdleCountsClient, true},
		{config.ProtocolSSH, config.IdleCountsBoth, true},
		{config.ProtocolTCP, config.IdleCountsPerson, true},
	} {
		if got := ruleHash(config.Service{Protocol: tc.protocol, IdleCounts: tc.counts}); (got != byDefault) != tc.wantDrift {
			t.Errorf("%+v: the hash is %s, and with the defaults %s", tc, got, byDefault)
		}
	}
}

// The catalog leaves a host without sign-ins out of the comparison of a section whose hash is empty.
func TestSessionsOfAHostThatOptsOutAreNoDrift(t *testing.T) {
	for _, tc := range []struct {
		name     string
		change   func(*config.Config)
		compared bool
	}{
		{"without more", func(*config.Config) {}, false},
		{"with a provider", func(c *config.Config) { c.Providers = []config.Provider{{Name: "sso"}} }, true},
		{"with machines", func(c *config.Config) { c.Machines = []config.Machine{{Name: "ci"}} }, true},
		{"with a timeout", func(c *config.Config) { c.Sessions.IdleTimeout = time.Minute }, true},
	} {
		c := config.Default()
		c.Sessions.IdleCounts = config.IdleCountsClient
		tc.change(c)

		if hash := sharedSettings(c)["sessions"]; (hash != "") != tc.compared {
			t.Errorf("%s: the hash is %q", tc.name, hash)
		}
	}
}
