// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/service/loophole"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// judgedRule is a rule about users, with the service's rule if it belongs to an account.
type judgedRule struct {
	key   string
	text  string
	outer *judgedRule // of the account's service
	part  Config      // has only this rule
}

// checkLoopholes refuses the rules that users can get past by themselves.
func (d *document) checkLoopholes(c *Config, hooks Hooks) {
	if hooks.SkipLoopholes || len(d.problems) > 0 { // it needs valid rules
		return
	}

	providers := signInsOf(c)
	found := map[[2]string]loophole.Kind{} // with YAML aliases, thousands of rules can share one text
	find := func(outer, text string) loophole.Kind {
		both := [2]string{outer, text}
		if _, known := found[both]; !known {
			found[both] = d.rules.FindLoophole(both[:], providers)
		}
		return found[both]
	}

	reported := map[string]bool{}
	for _, rule := range judgedRules(c) {
		kind := find("true", rule.text)
		blamed := &rule
		if rule.outer != nil {
			// An account's rule is at fault only for a loophole that it has by itself, too.
			own := kind
			if kind = find(rule.outer.text, rule.text); kind != own || own == loophole.Anybody {
				blamed = rule.outer
			}
		}
		if kind == loophole.None || reported[blamed.key] {
			continue
		}

		// A reboot after an unattended upgrade must not take a site down. But a new provider can open an old rule.
		for _, p := range c.Providers {
			rule.part.Providers = append(rule.part.Providers, Provider{Name: p.Name, Issuer: p.Issuer})
		}
		message, hint := describeLoophole(kind, blamed.text, c)
		if hooks.WasInUse == nil || !hooks.WasInUse(c.State, &rule.part) {
			reported[blamed.key] = true
			d.wrong(blamed.key, message, hint)
		} else if note := blamed.key + ": " + message; !slices.Contains(c.Loopholes, note) {
			c.Loopholes = append(c.Loopholes, note)
			d.warnOf(blamed.key, message, hint)
		}
	}
}

// signInsOf describes the providers. A node without any sign-ins serves those of other nodes, which it can't see.
func signInsOf(c *Config) (list []loophole.Provider) {
	for _, p := range c.Providers {
		list = append(list, loophole.Provider{Issuer: p.Issuer, HasScopes: p.Type != ProviderSAML, IsPublic: isPublic(p)})
	}
	if len(c.Providers)+len(c.SignInMachines()) == 0 {
		list = []loophole.Provider{{HasScopes: true}}
	}
	return list
}

// judgedRules leaves out the services with a policy engine, which may check whatever their rules don't.
func judgedRules(c *Config) (list []judgedRule) {
	add := func(key, text string, outer *judgedRule, part Config) {
		if text != "" {
			list = append(list, judgedRule{key, text, outer, part})
		}
	}

	for i, a := range c.Admins {
		add(fmt.Sprintf("admins[%d].allow", i), a.Allow, nil, Config{Admins: c.Admins[:i+1]}) // recorded by position
	}
	for i, g := range c.Grants {
		add(fmt.Sprintf("grants[%d].give", i), g.Give, nil, Config{Grants: []Grant{{Name: g.Name, Give: g.Give}}})
		add(fmt.Sprintf("grants[%d].take", i), g.Take, nil, Config{Grants: []Grant{{Name: g.Name, Take: g.Take}}})
	}

	for i, s := range c.Services {
		if s.OPA != nil {
			continue
		}
		with := func(accounts ...Account) Config {
			return Config{Services: []Service{{Name: s.Name, Connectors: s.Connectors, Allow: s.Allow, Accounts: accounts}}}
		}

		own := &judgedRule{key: fmt.Sprintf("services[%d].allow", i), text: s.Allow}
		if len(s.Accounts) == 0 {
			add(own.key, own.text, nil, with())
		}
		for j, a := range s.Accounts {
			add(fmt.Sprintf("services[%d].accounts[%d].allow", i, j), a.Allow, own, with(Account{Name: a.Name, Allow: a.Allow}))
		}
	}
	return list
}

const (
	editableName = `identity\.(name|user_name|upn)\b`
	quoted       = `("[^"]*"|'[^']*')`
)

// These only shape a hint, so they needn't parse the rule.
var (
	hasName   = lazy.Regexp(editableName + `( ?== ?` + quoted + `| in ?\[[^]]*])`)
	lacksName = lazy.Regexp(editableName + ` ?!= ?` + quoted)
	anyName   = lazy.Regexp(editableName)
)

// withoutNames returns a rule that compares subjects in place of names, and keeps its other conditions. A subject can't
// stand in for any other use of a name, such as a prefix, so the result is then a group.
func withoutNames(rule string) string {
	rule = lacksName().ReplaceAllLiteralString(rule, `identity.subject != "SUBJECT"`)
	rule = hasName().ReplaceAllLiteralString(rule, `identity.subject == "SUBJECT"`)
	if anyName().MatchString(rule) {
		return `"GROUP" in identity.groups`
	}
	return "(" + rule + ")"
}

// describeLoophole returns a hint that ends with a rule to copy.
func describeLoophole(kind loophole.Kind, rule string, c *Config) (message, hint string) {
	// Created sessions and machines often have no groups, and must keep their access.
	others := `session.method == "control"`
	if len(c.SignInMachines()) > 0 {
		others = `session.method in ["control", "token"]`
	}
	orOthers := func(condition string) string { return "(" + condition + " || " + others + ")" }

	// In a file with several issuers, a suggested group or subject needs its issuer, too.
	ofUsers := func(p Provider, condition string) string {
		if slices.ContainsFunc(c.Providers, func(other Provider) bool { return other.Issuer != p.Issuer }) {
			return fmt.Sprintf("identity.issuer == %q && %s", p.Issuer, condition)
		}
		return condition
	}
	var first Provider
	if len(c.Providers) > 0 {
		first = c.Providers[0]
	}

	rule = strings.Join(strings.Fields(withoutComments(rule)), " ")
	switch kind {
	case loophole.ExcludesGroup:
		return "the rule excludes a group, but users in that group can get past it by signing in without their groups",
			"also require a group that the allowed users belong to, as in: " +
				orOthers(ofUsers(first, `"staff" in identity.groups`)) + " && (" + rule + ")"

	case loophole.EditableName:
		safe := withoutNames(rule)
		if !strings.Contains(safe, "identity.issuer") {
			safe = ofUsers(first, safe)
		}
		return "the rule relies on a name that users can change at many providers",
			"use a group, the verified identity.email, or the subject from `curfew sessions show ID`, as in: " +
				safe + " || " + others + " && (" + rule + ")"

	case loophole.Anybody:
		var ways []string
		for _, p := range c.Providers {
			if isPublic(p) {
				ways = append(ways, ofUsers(p, fmt.Sprintf("%q in identity.groups", sampleGroup(p))))
			} else {
				ways = append(ways, fmt.Sprintf("identity.issuer == %q", p.Issuer))
			}
		}

		safe := orOthers(strings.Join(slices.Compact(ways), " || "))
		if rule != "true" {
			safe += " && (" + rule + ")"
		}
		public := c.Providers[slices.IndexFunc(c.Providers, isPublic)]
		return "the rule allows anyone who registers at " + public.Issuer, "require your own group, as in: " + safe
	}

	return "the rule checks groups or subjects but not the issuer, so users from any provider can match",
		"specify the issuer, as in: " + orOthers(fmt.Sprintf("identity.issuer == %q", first.Issuer)) + " && (" + rule + ")"
}
