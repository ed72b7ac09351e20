// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// knownAs returns the addresses of all replicas. Some may not be reloaded yet. A name that
// leads to several servers has none: they stay with NAME.NODE.
func (c *Catalog) knownAs(e entry) *[]string {
	var all []string
	for _, r := range e.replicas {
		all = append(all, r.KnownAddresses()...)
	}
	if len(all) == 0 || c.divided(e) {
		return nil
	}

	slices.Sort(all)
	all = slices.Compact(all)
	return &all
}

// contestedAddresses reports the addresses of known_as that lead to several servers. A node checks only its own file.
func (c *Catalog) contestedAddresses() (list []api.Problem) {
	services := map[string][]string{}
	for _, e := range c.entries {
		for _, r := range e.replicas {
			for _, text := range r.KnownAddresses() {
				if address, err := servicename.ParseKnownAs(text); err == nil {
					services[address.String()] = append(services[address.String()], c.serverName(e, r))
				}
			}
		}
	}

	for _, address := range slices.Sorted(maps.Keys(services)) {
		names := slices.Compact(services[address])
		if len(names) > 1 && len(list) < maxDrift {
			list = append(list, api.Problem{About: api.AboutSettings,
				Text: fmt.Sprintf("%s are all known as %s, so users cannot install that address",
					listing.FirstFew(names, ", "), address),
				Hint: "give each server its own known_as; a service with connectors needs labels that match only " +
					"one connector"})
		}
	}
	return list
}

// serverName returns the name under which users get the addresses of a replica.
func (c *Catalog) serverName(e entry, r replica) string {
	if r.connector == nil && c.divided(e) {
		return api.ServiceAt(e.name, r.member.Name)
	}
	return e.name
}
