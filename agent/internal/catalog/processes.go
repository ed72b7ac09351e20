// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/roster"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

// Processes says where orders end the processes that people have started through SSH. All lists are sorted.
type Processes struct {
	Nodes []roster.Member // the members with a service that has the setting "processes"
	// Tracked and Untracked name the SSH services with and without it. Replicas that differ are in both.
	Tracked, Untracked []string
}

// Processes returns what the members have published, also those that are off.
func (c *Catalog) Processes() (p Processes) {
	for _, hosts := range c.namesakes { // processes belong to a host, and not to its former IDs
		for _, m := range hosts {
			if slices.ContainsFunc(m.Services, func(s Service) bool { return s.Processes }) {
				p.Nodes = append(p.Nodes, roster.Member{ID: roster.ID(m.ID), Name: m.Name})
			}
		}
	}
	slices.SortFunc(p.Nodes, roster.Compare)

	for _, e := range c.entries {
		for _, r := range slices.Concat(e.replicas, e.absent) {
			switch {
			case r.Processes:
				p.Tracked = append(p.Tracked, e.name)
			case r.Protocol != config.ProtocolSSH:
			case r.connector != nil && r.member.service(r.Name, false) != nil:
				p.Untracked = append(p.Untracked, servicename.Key(e.name)) // the plain name is the member's own service
			case r.connector != nil:
				p.Untracked = append(p.Untracked, r.Name) // one name for all connectors
			default:
				p.Untracked = append(p.Untracked, e.name)
			}
		}
	}

	for _, list := range []*[]string{&p.Tracked, &p.Untracked} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	return p
}
