// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Grant declares a name that people can get for a time. Rules find it in the variable "grants".
type Grant struct {
	Name string        `yaml:"name" required:"true"`
	Give string        `yaml:"give"` // who may give it to others; root always may
	Take string        `yaml:"take"` // who may give it to themselves
	Max  time.Duration `yaml:"max" required:"true"`
}

const (
	// maxGrants limits the names of one node, because it publishes them.
	maxGrants = 200
	// longestGrant is session.LongestGrant.
	longestGrant = 30 * 24 * time.Hour
)

var grantName = lazy.Regexp(`^[a-z0-9][a-z0-9._-]{0,62}$`)

func (d *document) checkGrants(c *Config) {
	if len(c.Grants) > maxGrants {
		d.wrongKey("grants", fmt.Sprintf("has %d entries", len(c.Grants)), fmt.Sprintf("the maximum is %d", maxGrants))
		return
	}
	d.checkUnique("grants", "grant", len(c.Grants), func(i int) string { return c.Grants[i].Name })

	for i, g := range c.Grants {
		key := fmt.Sprintf("grants[%d]", i)
		if g.Name != "" && !grantName().MatchString(g.Name) {
			d.wrong(key+".name", fmt.Sprintf("%.80q is not a valid name", g.Name),
				"use up to 63 lowercase letters, digits, dots, hyphens, and underscores, such as prod-db")
		}
		if g.Max > 0 && (g.Max < time.Second || g.Max > longestGrant) {
			d.wrong(key+".max", "is out of range", "a grant must last between 1s and 30d")
		}
		d.checkAdminRule(key+".give", g.Give)
		d.checkAdminRule(key+".take", g.Take)
	}

	// A member without the section leaves it to others. Its status has the warning then.
	if len(c.Grants) > 0 || !c.Cluster.Enabled() {
		d.warnOfUnmatchedGrants(c)
	}
}

// checkAdminRule checks a rule that lets people administer. With grants in it, a holder could renew their own.
func (d *document) checkAdminRule(key, expr string) {
	if expr == "" {
		return
	}

	d.checkPolicy(key, expr, PlainRule)
	if d.compile(PlainRule, expr) != nil {
		return
	}
	if names, all := d.rules.GrantsIn(expr); all || len(names) > 0 {
		d.wrong(key, "only service and account rules can refer to grants", "use a group, or list the users")
	}
}

// warnOfUnmatchedGrants finds the names that no rule reads, and those that nobody can get.
func (d *document) warnOfUnmatchedGrants(c *Config) {
	var declared, read []string
	for _, g := range c.Grants {
		declared = append(declared, g.Name)
	}

	checked := map[string]bool{} // with YAML aliases, thousands of rules can share one text
	check := func(key, expr string) {
		if checked[expr] {
			return
		}
		checked[expr] = true

		names, all := d.rules.GrantsIn(expr)
		if all {
			names = declared
		}
		read = append(read, names...)

		for _, name := range names {
			if slices.Contains(declared, name) {
				continue
			}
			hint := "add it to the grants section"
			if meant := suggest(name, declared); meant != "" {
				hint = fmt.Sprintf("did you mean %q?", meant)
			}
			d.warnOf(key, fmt.Sprintf("no one can get the %.64q grant on this node", name), hint)
		}
	}
	eachServiceRule(c, check)
	if c.Cluster.Enabled() {
		return // the rules of other members can read the rest; otherwise "curfew grant" warns
	}

	for i, name := range declared {
		if grantName().MatchString(name) && !slices.Contains(read, name) {
			d.warnOf(fmt.Sprintf("grants[%d].name", i), "no rule refers to this grant, so it gives no access",
				fmt.Sprintf("add this to a service or account rule: %q in grants", name))
		}
	}
}
