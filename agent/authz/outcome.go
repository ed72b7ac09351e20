// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"maps"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

// outcome says what a condition can be for a user who tries a trick, such as signing in without groups.
type outcome struct {
	canBeTrue, canBeFalse bool
	// forTrue means that the trick helps to make the condition true. ForFalse is the same for false.
	forTrue, forFalse bool
}

// open is the outcome of a test that the trick doesn't affect, and that can go either way.
var open = outcome{canBeTrue: true, canBeFalse: true}

// fixed returns the outcome of a test with a known value.
func fixed(value bool) outcome { return outcome{canBeTrue: value, canBeFalse: !value} }

// forced returns the outcome of a test to which the trick gives a value.
func forced(value bool) outcome {
	return outcome{canBeTrue: value, canBeFalse: !value, forTrue: value, forFalse: !value}
}

func (o outcome) not() outcome {
	return outcome{canBeTrue: o.canBeFalse, canBeFalse: o.canBeTrue, forTrue: o.forFalse, forFalse: o.forTrue}
}

func (o outcome) and(other outcome) outcome {
	// The trick gains nothing beside a condition that the user can't meet.
	canBeTrue := o.canBeTrue && other.canBeTrue
	return outcome{
		canBeTrue:  canBeTrue,
		canBeFalse: o.canBeFalse || other.canBeFalse,
		forTrue:    canBeTrue && (o.forTrue || other.forTrue),
		forFalse:   o.forFalse || other.forFalse,
	}
}

func (o outcome) or(other outcome) outcome { return o.not().and(other.not()).not() }

// either returns the outcome of a test that can have either of two outcomes.
func (o outcome) either(other outcome) outcome {
	return outcome{
		canBeTrue:  o.canBeTrue || other.canBeTrue,
		canBeFalse: o.canBeFalse || other.canBeFalse,
		forTrue:    o.forTrue || other.forTrue,
		forFalse:   o.forFalse || other.forFalse,
	}
}

// trick follows the logical operators of rules down to their single tests.
type trick struct {
	test func(ast.NavigableExpr) outcome
	// losesClaims means that the user gives claims up. That normally leads to the branch of a choice that allows less.
	losesClaims bool
}

// ofAll returns the outcome of rules that must all hold.
func (t trick) ofAll(rules []ast.NavigableExpr) outcome {
	all := fixed(true)
	for _, rule := range rules {
		all = all.and(t.of(rule))
	}
	return all
}

func (t trick) of(e ast.NavigableExpr) outcome {
	part := func(i int) outcome { return t.of(e.Children()[i]) }
	switch e.AsCall().FunctionName() {
	case operators.LogicalNot:
		return part(0).not()
	case operators.LogicalAnd:
		return part(0).and(part(1))
	case operators.LogicalOr:
		return part(0).or(part(1))
	case operators.Conditional:
		return t.choose(part(0), part(1), part(2))
	}

	if value, isConstant := e.AsLiteral().(types.Bool); isConstant {
		return fixed(bool(value))
	}
	return t.test(e)
}

// choose returns the outcome of condition ? yes : no.
func (t trick) choose(condition, yes, no outcome) outcome {
	whenTrue := t.leadsToTrue(condition, yes, no)
	whenFalse := t.leadsToTrue(condition, yes.not(), no.not())
	return outcome{
		canBeTrue:  whenTrue.canBeTrue,
		canBeFalse: whenFalse.canBeTrue,
		forTrue:    whenTrue.forTrue,
		forFalse:   whenFalse.forTrue,
	}
}

// leadsToTrue returns canBeTrue and forTrue of a choice.
func (t trick) leadsToTrue(condition, yes, no outcome) outcome {
	// A choice by a group is no exclusion in itself, because the branch for its members usually allows more. It is one
	// if that branch allows nothing, or if the other one allows everything.
	if t.losesClaims {
		isFalse := func(o outcome) bool { return !o.canBeTrue && !o.forFalse }
		condition.forTrue = condition.forTrue && (isFalse(no) || !yes.canBeFalse)
		condition.forFalse = condition.forFalse && (isFalse(yes) || !no.canBeFalse)
	}
	return condition.and(yes).or(condition.not().and(no))
}

// maxChoices limits the groups that ofChoices expands, because each one doubles the work.
const maxChoices = 6

// ofChoices is ofAll for a user without groups. It reads a group that rules both require and exclude as a choice, so
// that `"a" in identity.groups && x || !("a" in identity.groups) && y` is judged like `"a" in identity.groups ? x : y`.
func (t trick) ofChoices(rules []ast.NavigableExpr, groups []string) outcome {
	if len(groups) == 0 {
		return t.ofAll(rules)
	}

	assuming := func(isMember bool) outcome {
		branch := t
		branch.test = func(e ast.NavigableExpr) outcome {
			if testedGroup(e) == groups[0] {
				return fixed(isMember)
			}
			return t.test(e)
		}
		return branch.ofChoices(rules, groups[1:])
	}
	return t.choose(forced(false), assuming(true), assuming(false))
}

// choicesIn returns the groups that rules test both with and without a negation.
func choicesIn(rules []ast.NavigableExpr) []string {
	tested := map[bool]map[string]bool{false: {}, true: {}} // by whether the test is negated

	var visit func(e ast.NavigableExpr, isNegated bool)
	visit = func(e ast.NavigableExpr, isNegated bool) {
		switch operator := e.AsCall().FunctionName(); operator {
		case operators.LogicalNot, operators.LogicalAnd, operators.LogicalOr:
			for _, part := range e.Children() {
				visit(part, isNegated != (operator == operators.LogicalNot))
			}
		default:
			tested[isNegated][testedGroup(e)] = true
		}
	}
	for _, rule := range rules {
		visit(rule, false)
	}

	groups := slices.Sorted(maps.Keys(tested[true]))
	groups = slices.DeleteFunc(groups, func(group string) bool { return group == "" || !tested[false][group] })
	return groups[:min(len(groups), maxChoices)]
}

// testedGroup returns the name in `"name" in identity.groups`, and "" for any other test.
func testedGroup(test ast.Expr) string {
	if !testsMembership(test) {
		return ""
	}
	name, _ := test.AsCall().Args()[0].AsLiteral().(types.String)
	return string(name)
}

func testsMembership(test ast.Expr) bool {
	call := test.AsCall()
	return call.FunctionName() == operators.In && call.Args()[1].AsSelect().FieldName() == "groups"
}
