// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Limits of the health that a member publishes. All members store it, and all views show it.
const (
	maxProblems = 10
	maxLayers   = 8
	maxText     = 300 // bytes
)

// Brief returns as much of a member's health as an Offer may have.
func Brief(h api.Health) api.Health {
	brief := api.Health{Enforcement: listing.Shorten(h.Enforcement, maxText)}
	for _, layer := range h.Layers[:min(len(h.Layers), maxLayers)] {
		brief.Layers = append(brief.Layers, listing.Shorten(layer, maxText))
	}

	problems := h.Problems
	if len(problems) > maxProblems {
		more := api.Problem{About: "status", Text: fmt.Sprintf("%d more problems", len(problems)-maxProblems+1),
			Hint: "list them with: curfew status"}
		problems = append(slices.Clip(problems[:maxProblems-1]), more)
	}
	for _, p := range problems {
		if len(p.Hint) > maxText { // a part of it could mislead
			p.Hint = "see: curfew status"
		}
		brief.Problems = append(brief.Problems, api.Problem{About: listing.Shorten(p.About, maxText),
			Text: listing.Shorten(p.Text, maxText), Hint: p.Hint})
	}
	return brief
}

// HealthOf returns what the member with an ID has published. It is empty if that is unknown.
func (c *Catalog) HealthOf(id string) api.Health {
	if m := c.byID[id]; m != nil && m.Offer != nil {
		return m.Health
	}
	return api.Health{}
}

// MemberProblems returns api.Status.MemberProblems.
func (c *Catalog) MemberProblems() (list []api.NodeProblem) {
	for i, m := range c.members {
		if i == 0 || !m.Reachable { // this node; or nobody knows whether the problems still hold
			continue
		}
		for _, p := range m.Health.Problems {
			list = append(list, api.NodeProblem{Node: m.Name, Problem: p})
		}
	}
	return list[:min(len(list), api.MaxListed)]
}

// LastDrill returns the newest drill of all members, or nil. Of two that did not know of each other, a failure counts.
func (c *Catalog) LastDrill() (last *api.LastDrill) {
	for _, m := range c.members {
		d := m.Drill
		switch {
		case d == nil:
		case last == nil, d.Number > last.Number, d.Number == last.Number && last.Passed && !d.Passed:
			last = d
		}
	}
	return last
}
