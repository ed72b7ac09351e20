// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"slices"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Condition says whether an address leads to its service.
type Condition string

// The conditions of an address.
const (
	Installed Condition = "installed"
	New       Condition = "new"      // not installed yet
	Lost      Condition = "lost"     // installed, but its rule or its line is gone
	Outdated  Condition = "outdated" // its rule leads to the wrong place
	Obsolete  Condition = "obsolete" // installed, but no service of the user has it
	Unrouted  Condition = "unrouted" // installed, but programs fail before the rule applies
	Unusable  Condition = "unusable" // it cannot be installed
)

// Entry is an address as it should be installed, and its condition.
type Entry struct {
	Redirect
	State   Condition `json:"state"`
	Problem string    `json:"problem,omitempty"`

	hasRule bool
	isLost  bool // also if it is obsolete or unusable
}

// Report is the result of a survey.
type Report struct {
	Agent     string  `json:"agent"`
	UpRuns    bool    `json:"up_runs"`
	Addresses []Entry `json:"addresses"`
}

// Plan returns the plan that installs all usable addresses, and removes the others.
func (r Report) Plan() Plan {
	p := Plan{Agent: r.Agent}
	for _, e := range r.Addresses {
		if e.State != Obsolete && e.State != Unusable {
			p.Redirects = append(p.Redirects, e.Redirect)
		}
	}
	return p
}

// In returns the addresses with one of some conditions.
func (r Report) In(conditions ...Condition) []Entry {
	return slices.DeleteFunc(slices.Clone(r.Addresses), func(e Entry) bool { return !slices.Contains(conditions, e.State) })
}

// Unconfirmed returns the redirects of a plan that the user has not installed before. Another port does not count.
func (s State) Unconfirmed(uid uint32, p Plan) (list []Redirect) {
	confirmed := map[string]Redirect{}
	for _, in := range s.Of(uid, p.Agent) {
		for _, r := range in.Redirects {
			confirmed[r.KnownAs] = r
		}
	}

	for _, r := range p.Redirects {
		if old := confirmed[r.KnownAs]; old.Service != r.Service || !slices.Equal(old.Real, r.Real) {
			list = append(list, r)
		}
	}
	return list
}

// maxWarnings limits the warnings about single addresses.
const maxWarnings = 5

// Warnings returns a sentence for each thing that is wrong with the installed addresses.
func (r Report) Warnings() (list []string) {
	if lost := slices.DeleteFunc(slices.Clone(r.Addresses), func(e Entry) bool { return !e.isLost }); len(lost) > 0 {
		list = append(list, "the redirects for "+knownAsOf(lost)+
			" are missing, so connections could reach a different server")
	}
	if obsolete := r.In(Obsolete); len(obsolete) > 0 {
		list = append(list, "these addresses are installed but no longer belong to any of your services: "+
			knownAsOf(obsolete))
	}

	for _, e := range r.In(Outdated, Unusable, Unrouted) {
		if e.hasRule && len(list) < maxWarnings {
			list = append(list, e.KnownAs+": "+e.Problem)
		}
	}
	return list
}

// NewServices names the services with an address that is not installed yet, or returns "".
func (r Report) NewServices() string {
	var names []string
	for _, e := range r.In(New) {
		names = append(names, e.Service)
	}
	return listing.FirstFew(slices.Compact(names), ", ")
}

func knownAsOf(entries []Entry) string {
	var names []string
	for _, e := range entries {
		names = append(names, e.KnownAs)
	}
	return listing.FirstFew(names, ", ")
}
