// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"cmp"
	"slices"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
)

// sharedSettings returns catalog.Offer.SettingsInEffect.
func sharedSettings(c *config.Config) map[string]string {
	sections := func(c *config.Config) map[string]any {
		return map[string]any{"providers": c.Providers, "machines": comparableMachines(c), "admins": c.Admins,
			"sessions": c.Sessions, "limits": c.Limits, "grants": c.Grants}
	}
	defaults := sections(config.Default())

	hashes := map[string]string{}
	for name, section := range sections(c) {
		hashes[name] = catalog.Hash(section)
		if hashes[name] == catalog.Hash(defaults[name]) {
			hashes[name] = ""
		}
	}

	// A host without sign-ins is compared only in the sections that it sets. If it opts out of the default for
	// idle_counts, that says nothing about the limits of sessions, and ruleHash covers the effect on its services.
	if !signsIn(c) && setsOnlyIdleCounts(c.Sessions) {
		hashes["sessions"] = ""
	}
	return hashes
}

// comparableMachines gives each entry without max_age the same one. The default for bearer tokens differs between
// ecb2ddc3 and later releases, and the same file must have the same hash in both.
func comparableMachines(c *config.Config) []config.Machine {
	machines := slices.Clone(c.Machines)
	for i := range machines {
		if machines[i].MaxAgeByDefault {
			machines[i].MaxAge = config.DefaultTokenAge
			machines[i].MaxAgeByDefault = false
		}
	}
	return machines
}

func signsIn(c *config.Config) bool { return len(c.Providers)+len(c.SignInMachines()) > 0 }

// setsOnlyIdleCounts reports whether all other keys have their defaults.
func setsOnlyIdleCounts(s config.Sessions) bool {
	defaults := config.Default().Sessions
	defaults.IdleCounts = s.IdleCounts
	return catalog.Hash(s) == catalog.Hash(defaults)
}

// ruleHash covers the settings that say who may use a service, and for how long.
func ruleHash(s config.Service) string {
	rule := config.Service{Protocol: s.Protocol, Allow: s.Allow, Require: s.Require,
		AbsoluteTimeout: s.AbsoluteTimeout, IdleTimeout: s.IdleTimeout, TrustedOrigins: s.TrustedOrigins, Accounts: s.Accounts}
	rule.Partition = cmp.Or(s.Partition, config.PartitionAvailable) // the hash of a file must not change with the release
	rule.Connectors = s.Connectors
	rule.Kubernetes = s.Kubernetes
	if s.OPA != nil { // each node may have an engine of its own
		rule.OPA = &config.OPA{PerRequest: s.OPA.PerRequest}
	}
	if s.IdleCounts != config.IdleCountsPerson { // all releases leave the default out of the hash
		rule.IdleCounts = s.IdleCounts
	}
	return catalog.Hash(rule)
}
