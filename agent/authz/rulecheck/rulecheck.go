// SPDX-License-Identifier: Apache-2.0

// Package rulecheck lets package config validate rules with package authz, which config must not import.
package rulecheck

import (
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/loophole"
)

// Rules implements config.Rules.
type Rules struct{}

// Check compiles a rule.
func (Rules) Check(kind config.RuleKind, expr string) (err error) {
	switch kind {
	case config.WebRule:
		_, err = authz.CompileWeb(expr)
	case config.ClaimsRule:
		_, err = authz.CompileClaims(expr)
	default:
		_, err = authz.Compile(expr)
	}
	return err
}

// UnknownTimeZones calls authz.UnknownTimeZones.
func (Rules) UnknownTimeZones(expr string) []string { return authz.UnknownTimeZones(expr) }

// GrantsIn calls authz.GrantsIn.
func (Rules) GrantsIn(expr string) (names []string, all bool) { return authz.GrantsIn(expr) }

// FindLoophole calls authz.FindLoophole.
func (Rules) FindLoophole(rules []string, providers []loophole.Provider) loophole.Kind {
	return authz.FindLoophole(rules, providers)
}
