// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/parser"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Limits of the explanation of one rule.
const (
	maxParts     = 64   // conditions; a group that does not fit stays whole
	maxValues    = 8    // of one condition
	maxShownText = 1000 // bytes of a condition or a value
)

var (
	policyVariables = []string{"identity", "session", "service", "node", "connector", "source", "now", "request",
		varGrants}
	comparisons = []string{operators.Equals, operators.NotEquals, operators.Less, operators.LessEquals,
		operators.Greater, operators.GreaterEquals, operators.In}
	connectives = map[string]string{operators.LogicalAnd: api.NeedsAll, operators.LogicalOr: api.NeedsAny}
)

// result returns a condition with the result of a program, and the text of its error.
func (p *Program) result(in Input) api.Condition {
	c := api.Condition{Text: shorten(strings.TrimSpace(p.text)), Result: api.ConditionTrue}

	allowed, err := p.Allow(in)
	switch {
	case err != nil:
		c.Result = api.ConditionError
		c.Detail = shorten(err.Error())
	case !allowed:
		c.Result = api.ConditionFalse
	case p.undecided(in):
		c.Result = api.ConditionUnknown
	}
	return c
}

// undecided reports whether the result depends on a request or an address that the input lacks.
func (p *Program) undecided(in Input) bool {
	_, err := eval(p.prg, in.variables(in.Session.Identity.Verified()))
	return errors.Is(err, errUndecided)
}

// conditions is result with the parts between && and ||, and their values. Each part is compiled and evaluated as a
// rule of its own. The result of the whole is always that of p.
func (p *Program) conditions(in Input) api.Condition {
	whole := p.result(in)
	if tree := p.tree(); tree != nil {
		s := splitter{in: in, info: tree.SourceInfo(), room: maxParts}
		s.fill(&whole, tree.Expr())
	}
	return whole
}

// tree parses the expression again, in the form that can be turned back into text. It returns nil if that fails.
func (p *Program) tree() *ast.AST {
	env, err := webEnv()
	if err != nil {
		return nil
	}
	parsed, err := parse(env, p.text, parser.PopulateMacroCalls(true))
	if err != nil {
		return nil
	}
	return parsed.NativeRep()
}

// readsSource reports whether the expression has the variable source.
func (p *Program) readsSource() bool {
	isSource := func(e ast.Expr) bool { return rootOf(e) == "source" }
	tree := p.tree()
	return tree == nil || slices.ContainsFunc(variablesIn(tree.Expr()), isSource)
}

// splitter explains one rule for one input.
type splitter struct {
	in   Input
	info *ast.SourceInfo
	room int // for further parts
}

// fill gives a condition its parts, or else its values.
func (s *splitter) fill(c *api.Condition, e ast.Expr) {
	connective := e.AsCall().FunctionName()
	terms := termsOf(e, connective)
	if connectives[connective] == "" || len(terms) > s.room {
		c.Values = s.values(e)
		return
	}

	s.room -= len(terms)
	c.Needs = connectives[connective]
	for _, term := range terms {
		part := api.Condition{Text: "(cannot be shown)", Result: api.ConditionUnknown}
		if p := s.compile(term); p != nil {
			part = p.result(s.in)
			s.fill(&part, term)
		}
		c.Parts = append(c.Parts, part)
	}
}

// termsOf returns a, b and c for a && b && c.
func termsOf(e ast.Expr, connective string) (terms []ast.Expr) {
	if connectives[connective] == "" || e.AsCall().FunctionName() != connective {
		return []ast.Expr{e}
	}
	for _, arg := range e.AsCall().Args() {
		terms = append(terms, termsOf(arg, connective)...)
	}
	return terms
}

// compile returns a part of the rule as a program, or nil.
func (s *splitter) compile(e ast.Expr) *Program {
	text, err := parser.Unparse(e, s.info, parser.WrapOnOperators())
	if err != nil {
		return nil
	}
	prg, _, err := compileAs(webEnv, text, costOfPolicy, true)
	if err != nil {
		return nil
	}
	return &Program{prg: prg, text: text}
}

// values returns the variables of a condition, and the computed sides of a comparison.
func (s *splitter) values(e ast.Expr) (list []api.ConditionValue) {
	shown := variablesIn(e)
	if slices.Contains(comparisons, e.AsCall().FunctionName()) {
		for _, side := range e.AsCall().Args() {
			if len(variablesIn(side)) > 0 {
				shown = append(shown, side)
			}
		}
	}

	seen := map[string]bool{}
	for _, value := range shown {
		name, err := parser.Unparse(value, s.info, parser.WrapOnOperators())
		if err != nil || seen[name] || len(list) == maxValues {
			continue
		}

		seen[name] = true
		if p := s.compile(value); p != nil {
			list = append(list, api.ConditionValue{Name: shorten(name), Value: shorten(p.value(s.in))})
		}
	}
	return list
}

// value returns what a program of any type evaluates to, in the syntax of rules.
func (p *Program) value(in Input) string {
	out, _, err := p.prg.Eval(in.variables(in.Session.Identity.Verified()))
	switch {
	case err != nil:
		return "(" + err.Error() + ")"
	case types.IsUnknown(out):
		return "(unknown)"
	}
	return types.Format(out)
}

// variablesIn returns the variables that an expression reads, each with its fields, such as identity.groups.
func variablesIn(e ast.Expr) (list []ast.Expr) {
	inner := map[int64]bool{}
	ast.PreOrderVisit(e, ast.NewExprVisitor(func(e ast.Expr) {
		if !slices.Contains(policyVariables, rootOf(e)) {
			return
		}
		if !inner[e.ID()] {
			list = append(list, e)
		}
		if e.Kind() == ast.SelectKind {
			inner[e.AsSelect().Operand().ID()] = true
		}
	}))
	return list
}

// rootOf returns a for the expressions a and a.b.c, and "" for others.
func rootOf(e ast.Expr) string {
	for e.Kind() == ast.SelectKind && !e.AsSelect().IsTestOnly() {
		e = e.AsSelect().Operand()
	}
	return strings.TrimPrefix(e.AsIdent(), ".")
}

func shorten(text string) string { return listing.Shorten(text, maxShownText) }
