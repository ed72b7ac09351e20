// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// maxDrift limits the services that a report names.
const maxDrift = 10

// Drift reports the settings that should be alike on all members, and are not.
func (c *Catalog) Drift() (list []api.Problem) {
	add := func(text string) {
		list = append(list, api.Problem{About: api.AboutSettings, Text: text,
			Hint: "make the nodes' configurations match, then run this on each node: curfew reload"})
	}
	for _, section := range slices.Sorted(maps.Keys(c.Self().SettingsInEffect)) {
		if v := c.variantsOf(section); len(v) > 1 {
			add(fmt.Sprintf("the %q section differs between %v", section, v))
		}
	}
	services := 0
	for _, e := range c.configured() {
		v := e.variants()
		if len(v) <= 1 {
			continue
		}
		services++
		if services <= maxDrift {
			add(fmt.Sprintf("the rule for service %s differs between %v", e.name, v))
		}
	}
	if services > maxDrift {
		add(fmt.Sprintf("the rules for %d more services differ", services-maxDrift))
	}
	return append(list, c.contestedAddresses()...)
}

// variants compares the replicas of a service.
func (e entry) variants() variants {
	rules := variants{}
	for _, r := range e.replicas {
		hash := cmp.Or(r.RuleInEffect, r.Rule)
		rules[hash] = append(rules[hash], r.member.Name)
	}
	return rules
}

// configured returns the entries, with only one for each service of connectors.
func (c *Catalog) configured() []entry {
	list := slices.DeleteFunc(slices.Clone(c.entries), func(e entry) bool { return e.replicas[0].connector != nil })
	byName := map[string][]replica{}
	for _, m := range c.members {
		for i, s := range m.ForConnectors {
			byName[s.Name] = append(byName[s.Name], replica{&m.ForConnectors[i], m, nil})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list = append(list, entry{name: api.ServiceAt(name, "*"), replicas: byName[name]})
	}
	return list
}

// variantsOf compares a section. A host that leaves the sign-in to others takes part only if it sets the section.
func (c *Catalog) variantsOf(section string) variants {
	hasGateway := slices.ContainsFunc(c.members, func(m *Member) bool { return m.signsIn() })

	sections := variants{}
	for _, m := range c.members {
		hash, known := m.SettingsInEffect[section]
		if known && (hash != "" || m.signsIn() || !hasGateway) {
			sections[hash] = append(sections[hash], m.Name)
		}
	}
	return sections
}

// variants has the names of nodes, by the hash of their setting.
type variants map[string][]string

func (v variants) String() string {
	var groups []string
	for _, names := range v {
		groups = append(groups, "("+listing.FirstFew(names, ", ")+")")
	}
	return listing.FirstFew(groups, " and ")
}

// SharedAuthorities reports the services that are no replicas, and have one authority. A node checks only its own.
func (c *Catalog) SharedAuthorities() (list []api.Problem) {
	services := map[string][]string{} // by fingerprint
	for _, e := range c.configured() {
		for _, r := range e.replicas {
			if r.Authority != "" && !slices.Contains(services[r.Authority], e.name) {
				services[r.Authority] = append(services[r.Authority], e.name)
			}
		}
	}
	for _, fingerprint := range slices.Sorted(maps.Keys(services)) {
		if names := services[fingerprint]; len(names) > 1 && len(list) < maxDrift {
			list = append(list, api.Problem{About: "authority",
				Text: listing.FirstFew(names, ", ") + " have the same CA, so a certificate for one also works for the others",
				Hint: "give each one its own CA with: curfew authority create FILE"})
		}
	}
	return list
}

// Hash returns a short hash of a part of the configuration. The order of lists and the paths of files do not count.
// Nor do keys without a value, so a release with a new key has the same hashes.
func Hash(settings any) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(canonical(reflect.ValueOf(settings)))))
}

func canonical(v reflect.Value) string {
	var parts []string
	switch v.Kind() {
	case reflect.Pointer:
		return canonical(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, canonical(v.Index(i)))
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			empty := value.IsZero() || value.Kind() == reflect.Slice && value.Len() == 0
			if !empty && field.Tag.Get("file") == "" {
				parts = append(parts, field.Name+":"+canonical(value))
			}
		}
	default:
		return strconv.Quote(strings.TrimSpace(fmt.Sprint(v)))
	}
	slices.Sort(parts)
	return "{" + strings.Join(parts, ",") + "}"
}
