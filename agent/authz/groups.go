// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// Groups returns the groups on which a decision of the policy can depend. all means that it can depend on any group:
// there is a policy engine, or an expression does more with groups than compare them with constants.
func (p Policy) Groups() (names []string, all bool) {
	uses, all := p.groupUses()
	return sortedSet(uses.names), all
}

// AdmittingGroups returns those of Groups that can only ever let a user in. Joining one takes no access away.
func (p Policy) AdmittingGroups() []string {
	uses, _ := p.groupUses()
	mayExclude := func(name string) bool { return slices.Contains(uses.excluding, name) }
	return sortedSet(slices.DeleteFunc(uses.names, mayExclude))
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

func (p Policy) groupUses() (uses groupUses, all bool) {
	var expressions []string
	for _, r := range p.Rules {
		expressions = append(expressions, r.Allow)
		for _, a := range r.Accounts {
			expressions = append(expressions, a.Allow)
		}
	}
	for _, r := range slices.Concat(p.Admins, p.Givers, p.Takers) {
		expressions = append(expressions, r.Allow)
	}
	slices.Sort(expressions)
	env, err := policyEnv()
	if err != nil || len(p.Engines) > 0 {
		return groupUses{}, true
	}
	for _, text := range slices.Compact(expressions) {
		parsed, err := parse(env, text)
		if err != nil || !uses.collect(ast.NavigateAST(parsed.NativeRep())) {
			return groupUses{}, true
		}
	}
	return uses, false
}

// groupUses has the constants with which expressions compare groups. Its methods return false for any other use.
type groupUses struct {
	names     []string
	excluding []string // those whose members an expression may refuse
}

func (u *groupUses) collect(root ast.NavigableExpr) bool {
	for _, identity := range variable(root, "identity") {
		field, ok := identity.Parent()
		if !ok || field.Kind() != ast.SelectKind {
			return false
		}
		if field.AsSelect().FieldName() != "groups" {
			continue
		}

		before := len(u.names)
		if !u.ofList(field) {
			return false
		}
		if comparison, _ := field.Parent(); !onlyAdmits(comparison) {
			u.excluding = append(u.excluding, u.names[before:]...)
		}
	}
	return true
}

// onlyAdmits reports whether a rule that passes still does when one of its conditions turns true. That is certain if
// only && and || lead from the rule to the condition.
func onlyAdmits(condition ast.NavigableExpr) bool {
	for outer, ok := condition.Parent(); ok; outer, ok = outer.Parent() {
		if outer.Kind() != ast.CallKind {
			return false
		}
		if name := outer.AsCall().FunctionName(); name != operators.LogicalAnd && name != operators.LogicalOr {
			return false
		}
	}
	return true
}

// ofList looks at one use of identity.groups.
func (u *groupUses) ofList(groups ast.NavigableExpr) bool {
	use, ok := groups.Parent()
	switch {
	case !ok:
		return false
	case use.Kind() == ast.ComprehensionKind:
		return u.ofLoop(use, groups)
	case use.Kind() != ast.CallKind || len(use.AsCall().Args()) != 2:
		return false
	}
	name, args := use.AsCall().FunctionName(), use.AsCall().Args()
	first := args[0].ID() == groups.ID()
	switch {
	case name == operators.In && !first, name == "intersects" && !first:
		return u.constants(args[0])
	case name == "intersects", name == "contains" && first:
		return u.constants(args[1])
	}
	return false
}

// ofLoop accepts identity.groups.exists(g, ...), if only groups that equal a constant can make it true.
func (u *groupUses) ofLoop(use, groups ast.Expr) bool {
	loop := use.AsComprehension()
	step := loop.LoopStep()
	if loop.IterRange().ID() != groups.ID() || step.Kind() != ast.CallKind ||
		step.AsCall().FunctionName() != operators.LogicalOr {
		return false
	}
	return u.ofCondition(step.AsCall().Args()[1], loop.IterVar())
}

// ofCondition accepts g == "a", g in ["a", "b"], and several of these joined by ||.
func (u *groupUses) ofCondition(e ast.Expr, g string) bool {
	if e.Kind() != ast.CallKind || len(e.AsCall().Args()) != 2 {
		return false
	}
	left, right := e.AsCall().Args()[0], e.AsCall().Args()[1]
	switch e.AsCall().FunctionName() {
	case operators.LogicalOr:
		return u.ofCondition(left, g) && u.ofCondition(right, g)
	case operators.Equals:
		return left.AsIdent() == g && u.constants(right) || right.AsIdent() == g && u.constants(left)
	case operators.In:
		return left.AsIdent() == g && u.constants(right)
	}
	return false
}

// constants adds a string, or a list of strings.
func (u *groupUses) constants(e ast.Expr) bool {
	switch e.Kind() {
	case ast.LiteralKind:
		name, ok := e.AsLiteral().Value().(string)
		u.names = append(u.names, name)
		return ok
	case ast.ListKind:
		return !slices.ContainsFunc(e.AsList().Elements(), func(one ast.Expr) bool { return !u.constants(one) })
	}
	return false
}

// variable returns all uses of a variable. A leading dot names the same one.
func variable(root ast.NavigableExpr, name string) []ast.NavigableExpr {
	return ast.MatchDescendants(root, func(e ast.NavigableExpr) bool {
		return e.Kind() == ast.IdentKind && (e.AsIdent() == name || e.AsIdent() == "."+name)
	})
}
