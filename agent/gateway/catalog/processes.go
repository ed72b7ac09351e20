// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
)

// Processes returns what the members have published, also those that are off.
func (c *Catalog) Processes() roster.Tracking { return c.ProcessesFor(nil) }

// ProcessesFor is Processes, but Untracked and Kubernetes have only the services that some people may have used. Used has
// the keys of those services, by member. At a member that is not in it, they may have used all.
func (c *Catalog) ProcessesFor(used map[roster.ID][]string) roster.Tracking {
	return c.processes(func(r replica) bool {
		keys, knows := used[roster.ID(r.member.ID)]
		switch {
		case !knows:
			return !r.isTracked()
		case r.connector == nil:
			return !r.isTracked() && slices.Contains(keys, r.Name)
		}

		// A login can be from before its host tracked processes, or its service can have stopped tracking since.
		return slices.Contains(keys, servicename.KeyForConnectors(r.Name)) ||
			!r.ProcessesOnConnectors && slices.Contains(keys, servicename.KeyForTrackedUse(r.Name))
	})
}

// SSHAndKubernetes returns the sorted keys of the services with those protocols.
func (o *Offer) SSHAndKubernetes() (keys []string) {
	leavesWork := func(s Service) bool { return s.Protocol == config.ProtocolSSH || s.Protocol == api.ProtocolKubernetes }

	for _, s := range o.Services {
		if leavesWork(s) {
			keys = append(keys, s.Name)
		}
	}
	for _, s := range o.ForConnectors {
		if leavesWork(s) {
			keys = append(keys, servicename.KeyForConnectors(s.Name))
		}
	}

	slices.Sort(keys)
	return keys
}

// LostServiceSince returns the members, also those that are off, whose Offer.ServiceRemovedAt is not before a time.
func (c *Catalog) LostServiceSince(since time.Time) (ids []roster.ID) {
	for _, m := range c.byID {
		if m.Offer != nil && !m.ServiceRemovedAt.Before(since) {
			ids = append(ids, roster.ID(m.ID))
		}
	}
	return ids
}

// TCPServices returns the keys of a member's services whose protocol Curfew does not read.
func (c *Catalog) TCPServices(id roster.ID) (keys []string) {
	m := c.byID[string(id)]
	if m == nil || m.Offer == nil {
		return nil
	}

	for _, s := range m.Services {
		if s.Protocol == config.ProtocolTCP {
			keys = append(keys, s.Name)
		}
	}
	for _, s := range m.ForConnectors {
		if s.Protocol == config.ProtocolTCP {
			keys = append(keys, servicename.KeyForConnectors(s.Name))
		}
	}
	return keys
}

// processes leaves the replicas out of Untracked and Kubernetes that do not matter.
func (c *Catalog) processes(matters func(replica) bool) (p roster.Tracking) {
	for _, hosts := range c.namesakes { // processes belong to a host, and not to its former IDs
		for _, m := range hosts {
			if slices.ContainsFunc(m.Services, func(s Service) bool { return s.Processes }) || m.tracksOnConnectors() {
				p.Nodes = append(p.Nodes, roster.Member{ID: roster.ID(m.ID), Name: m.Name})
			}
		}
	}
	slices.SortFunc(p.Nodes, roster.Compare)

	for _, e := range c.entries {
		for _, r := range slices.Concat(e.replicas, e.absent) {
			if r.isTracked() {
				p.Tracked = append(p.Tracked, r.nameInReports(e.name))
			}
			if r.isTracked() && r.connector != nil {
				p.OnConnectors = append(p.OnConnectors, r.nameInReports(e.name))
			}

			switch {
			case r.Protocol == config.ProtocolSSH && matters(r):
				p.Untracked = append(p.Untracked, r.nameInReports(e.name))
			case r.Protocol == api.ProtocolKubernetes && matters(r):
				p.Kubernetes = append(p.Kubernetes, r.nameInReports(e.name))
			}
		}
	}

	for _, list := range []*[]string{&p.Tracked, &p.OnConnectors, &p.Untracked, &p.Kubernetes} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	return p
}

func (r replica) isTracked() bool {
	return r.Processes || r.ProcessesOnConnectors && r.connector != nil && r.connector.Tracks
}

// tracksOnConnectors ignores Connector.Tracks, because a host may have logins from before its root process stopped.
func (m *Member) tracksOnConnectors() bool {
	return slices.ContainsFunc(m.ForConnectors, func(s Service) bool { return s.ProcessesOnConnectors })
}

// nameInReports returns the name of a replica's entry, but one name for all connectors.
func (r replica) nameInReports(entry string) string {
	switch {
	case r.connector == nil:
		return entry
	case r.member.service(r.Name, false) != nil: // the plain name is the member's own service
		return servicename.Key(entry)
	}
	return r.Name
}
