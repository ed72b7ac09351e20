// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"cmp"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
)

// sharedSettings returns catalog.Offer.SettingsInEffect.
func sharedSettings(c *config.Config) map[string]string {
	sections := func(c *config.Config) map[string]any {
		return map[string]any{"providers": c.Providers, "machines": c.Machines, "admins": c.Admins,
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

func signsIn(c *config.Config) bool { return len(c.Providers)+len(c.SignInMachines()) > 0 }

// setsOnlyIdleCounts reports whether all other keys have their defaults.
func setsOnlyIdleCounts(s config.Sessions) bool {
	defaults := config.Default().Sessions
	defaults.IdleCounts = s.IdleCounts
	return catalog.Hash(s) == catalog.Hash(defaults)
}

// ruleHash covers the settings that say who may use a service, and for how long.
func ruleHash(s config.Service) string {
	rule := sharedRule(s)
	if s.IdleCounts != config.IdleCountsPerson { // without the default, most hashes equal previousRule and take no space
		rule.IdleCounts = s.IdleCounts
	}
	return catalog.Hash(rule)
}

// sharedRule returns the settings that replicas should share, except IdleCounts.
func sharedRule(s config.Service) config.Service {
	rule := config.Service{Protocol: s.Protocol, Allow: s.Allow, Require: s.Require,
		AbsoluteTimeout: s.AbsoluteTimeout, IdleTimeout: s.IdleTimeout, TrustedOrigins: s.TrustedOrigins, Accounts: s.Accounts}
	rule.Partition = cmp.Or(s.Partition, config.PartitionAvailable) // the hash of a file must not change with the release
	rule.Connectors = s.Connectors
	rule.Kubernetes = s.Kubernetes
	if s.OPA != nil { // each node may have an engine of its own
		rule.OPA = &config.OPA{PerRequest: s.OPA.PerRequest}
	}
	return rule
}

// previousRule returns the hash that release 324844d4 publishes for a service of the same file.
func previousRule(s config.Service) string {
	rule := sharedRule(s)
	if s.ProtocolByDefault {
		rule.Protocol = config.ProtocolTCP
	}
	if s.IdleCounts == config.IdleCountsPerson && !s.IdleCountsByDefault {
		rule.IdleCounts = s.IdleCounts
	}
	return catalog.Hash(rule)
}

// previousSettings returns the hashes that release 324844d4 publishes for the sections of the same file.
func previousSettings(c *config.Config) map[string]string {
	sessions := c.Sessions
	if c.IdleCountsByDefault {
		sessions.IdleCounts = config.IdleCountsClient
	}

	hashes := sharedSettings(c)
	hashes["sessions"] = catalog.Hash(sessions)

	// That release also takes the section for left out if it is as its "curfew setup --join" wrote it.
	isOfSetup := sessions.IdleCounts == config.IdleCountsPerson && !signsIn(c)
	if setsOnlyIdleCounts(sessions) && (sessions.IdleCounts == config.IdleCountsClient || isOfSetup) {
		hashes["sessions"] = ""
	}
	return hashes
}
