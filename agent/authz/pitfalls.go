// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"slices"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"

	"github.com/curfew-proxy/curfew/agent/session"
)

// Pitfalls finds the ways in which users can get past a valid rule by themselves. ExcludesGroup means that the rule
// can allow a session because it has no groups. ReadsName means that it depends on a name or an email address.
func Pitfalls(expr string) (excludesGroup, readsName bool) {
	env, err := webEnv()
	if err != nil {
		return false, false
	}
	tree, err := parse(env, expr)
	if err != nil {
		return false, false // Compile reports it
	}

	root := ast.NavigateAST(tree.NativeRep())
	outcome := withoutGroups(env, root)
	uses := slices.Concat(identityField(root, "name"), identityField(root, "email"))
	return outcome.byLack && outcome.canBeTrue, slices.ContainsFunc(uses, readsValue)
}

// identityField returns all uses of a field of the variable identity.
func identityField(root ast.NavigableExpr, field string) (uses []ast.NavigableExpr) {
	for _, identity := range variable(root, "identity") {
		use, found := identity.Parent()
		if found && use.Kind() == ast.SelectKind && use.AsSelect().FieldName() == field {
			uses = append(uses, use)
		}
	}
	return uses
}

// readsValue is false for a use of a text that only tests whether it is empty.
func readsValue(use ast.NavigableExpr) bool {
	if use.AsSelect().IsTestOnly() {
		return false
	}
	outer, found := use.Parent()
	if !found {
		return true
	}

	call := outer.AsCall()
	isComparison := call.FunctionName() == operators.Equals || call.FunctionName() == operators.NotEquals
	isEmpty := func(e ast.Expr) bool { return e.AsLiteral() == types.String("") }
	return !isComparison || !slices.ContainsFunc(call.Args(), isEmpty)
}

// grouplessOutcome says what a condition can be for a session without groups.
type grouplessOutcome struct {
	canBeTrue, canBeFalse bool
	// byLack means that the lack of a group helps to make the condition true. AgainstLack is the same for false.
	byLack, againstLack bool
}

func (o grouplessOutcome) not() grouplessOutcome {
	return grouplessOutcome{canBeTrue: o.canBeFalse, canBeFalse: o.canBeTrue, byLack: o.againstLack, againstLack: o.byLack}
}

func (o grouplessOutcome) and(other grouplessOutcome) grouplessOutcome {
	// An exclusion is harmless beside a required group, which the session lacks, too.
	canBeTrue := o.canBeTrue && other.canBeTrue
	return grouplessOutcome{
		canBeTrue:   canBeTrue,
		canBeFalse:  o.canBeFalse || other.canBeFalse,
		byLack:      canBeTrue && (o.byLack || other.byLack),
		againstLack: o.againstLack || other.againstLack,
	}
}

func (o grouplessOutcome) or(other grouplessOutcome) grouplessOutcome {
	return o.not().and(other.not()).not()
}

// withoutGroups follows the logical operators of a condition down to its single tests.
func withoutGroups(env *cel.Env, e ast.NavigableExpr) grouplessOutcome {
	part := func(i int) grouplessOutcome { return withoutGroups(env, e.Children()[i]) }
	switch e.AsCall().FunctionName() {
	case operators.LogicalNot:
		return part(0).not()
	case operators.LogicalAnd:
		return part(0).and(part(1))
	case operators.LogicalOr:
		return part(0).or(part(1))
	case operators.Conditional:
		return choose(part(0), part(1), part(2))
	}

	if value, isConstant := e.AsLiteral().(types.Bool); isConstant {
		return grouplessOutcome{canBeTrue: bool(value), canBeFalse: !bool(value)}
	}
	if len(identityField(e, "groups")) == 0 {
		return grouplessOutcome{canBeTrue: true, canBeFalse: true}
	}
	holds := holdsWithoutGroups(env, e)
	return grouplessOutcome{canBeTrue: holds, canBeFalse: !holds, byLack: holds, againstLack: !holds}
}

// choose returns the outcome of condition ? yes : no.
func choose(condition, yes, no grouplessOutcome) grouplessOutcome {
	// A choice by a group is no exclusion in itself: the branch for its members usually allows more. It is one if that
	// branch allows nothing, or if the other one allows everything.
	isFalse := func(o grouplessOutcome) bool { return !o.canBeTrue && !o.againstLack }
	condition.byLack = condition.byLack && (isFalse(no) || !yes.canBeFalse)
	condition.againstLack = condition.againstLack && (isFalse(yes) || !no.canBeFalse)
	return condition.and(yes).or(condition.not().and(no))
}

// holdsWithoutGroups evaluates one test of groups for an empty session. An error counts as false, as in a rule.
func holdsWithoutGroups(env *cel.Env, test ast.NavigableExpr) bool {
	call := test.AsCall()
	if call.FunctionName() == operators.In && call.Args()[1].AsSelect().FieldName() == "groups" {
		return false // the usual test, of which a file can have thousands
	}

	program, err := env.PlanProgram(ast.NewAST(test, ast.NewSourceInfo(nil)), cel.CostLimit(costOfPolicy))
	if err != nil {
		return false
	}
	holds, _ := eval(program, Input{Session: &session.Session{}}.variables(session.Identity{}))
	return holds
}
