// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/daemon/settings"
	"github.com/curfew-proxy/curfew/agent/internal/members/catalog"
)

func TestReplicasThatDifferInPersonAreADrift(t *testing.T) {
	// An older release ignores idle_counts, and fills in the partition.
	older := catalog.Hash(config.Service{Protocol: config.ProtocolTCP, Allow: "true", Partition: config.PartitionAvailable})
	for counts, wantDrift := range map[string]bool{
		config.IdleCountsClient: false, config.IdleCountsBoth: false, config.IdleCountsPerson: true,
	} {
		got := ruleHash(&config.Service{Protocol: config.ProtocolTCP, Allow: "true", IdleCounts: counts})
		if (got != older) != wantDrift {
			t.Errorf("%s: the hash is %s, and that of older releases %s", counts, got, older)
		}
	}
}

func TestChosenDefaultsDoNotChangeTheHashOfAFile(t *testing.T) {
	asWritten := ruleHash(&config.Service{Protocol: config.ProtocolTCP, Allow: "true"})
	chosen := ruleHash(&config.Service{Protocol: config.ProtocolSSH, ProtocolByDefault: true, Allow: "true",
		Processes: config.EndOnKill, ProcessesByDefault: true})
	if chosen != asWritten {
		t.Errorf("the hash is %s, and that of older releases %s", chosen, asWritten)
	}
}

// The catalog leaves a host without sign-ins out of the comparison of a section whose hash is empty.
func TestSessionsOfAHostThatJoinsAreNoDrift(t *testing.T) {
	for _, tc := range []struct {
		name     string
		change   func(*config.Config)
		compared bool
	}{
		{"as setup writes it", func(*config.Config) {}, false},
		{"with a provider", func(c *config.Config) { c.Providers = []config.Provider{{Name: "sso"}} }, true},
		{"with machines", func(c *config.Config) { c.Machines = []config.Machine{{Name: "ci"}} }, true},
		{"with a timeout", func(c *config.Config) { c.Sessions.IdleTimeout = time.Minute }, true},
		{"with both", func(c *config.Config) { c.Sessions.IdleCounts = config.IdleCountsBoth }, true},
	} {
		c := config.Default()
		c.Sessions.IdleCounts = config.IdleCountsPerson
		tc.change(c)

		r := &runtimeConfig{Proxy: settings.Proxy{Config: c}}
		if hash := r.sharedSettings()["sessions"]; (hash != "") != tc.compared {
			t.Errorf("%s: the hash is %q", tc.name, hash)
		}
	}
}
