// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Groups is authz.Policy.Groups for the policies of all members.
func (c *Catalog) Groups() (groups []string, all bool) {
	for _, m := range c.members {
		if m.AnyGroup {
			return nil, true
		}
		groups = append(groups, m.Groups...)
	}
	slices.Sort(groups)
	return slices.Compact(groups), false
}

// ExcludingGroups returns those of Groups whose members the policy of any node may refuse.
func (c *Catalog) ExcludingGroups() (groups []string) {
	for _, m := range c.members {
		for _, group := range m.Groups {
			if !slices.Contains(m.AdmittingGroups, group) {
				groups = append(groups, group)
			}
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// PassedGroups returns the groups that web applications and Kubernetes learn of, and so may base their own decisions
// on. A last * stands for any rest.
func (c *Catalog) PassedGroups() (patterns []string) {
	for _, m := range c.members {
		for _, s := range slices.Concat(m.Services, m.ForConnectors) {
			switch {
			case s.Host == "" && s.Protocol != api.ProtocolKubernetes:
			case s.PassGroups == nil:
				return []string{"*"}
			default:
				patterns = append(patterns, *s.PassGroups...)
			}
		}
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}
