// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"fmt"
	"maps"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/containers"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/parser"
)

// maxSteps limits the work of compiling one expression. A step takes up to a few microseconds and a few hundred bytes.
// BenchmarkCompileWorst has the expressions that come closest to a second and 100 MB.
const maxSteps = 100_000

// budget counts the work that the length of an expression does not limit well: on names, on types, and on regular
// expressions. CEL cannot interrupt it, so the steps are estimated and spent in advance.
type budget struct {
	env       *cel.Env
	tree      *ast.AST
	nextID    int64            // for a new node of the tree
	variables map[string]shape // the declared ones, and those of the macros around the present node
	steps     int64
	err       error // Errors, once steps is beyond maxSteps
}

func newBudget(env *cel.Env, tree *ast.AST) *budget {
	variables := map[string]shape{parser.HiddenAccumulatorName: {}}
	for _, v := range env.Variables() {
		variables[v.Name()] = shape{}
	}
	return &budget{env: env, tree: tree, nextID: ast.MaxID(tree), variables: variables}
}

// spend counts the steps for a node, and reports whether the budget covers them. If not, b.err is set.
func (b *budget) spend(node, steps int64, advice string) bool {
	b.steps += steps
	if b.steps > maxSteps && b.err == nil {
		b.err = b.errorAt(node, "the expression takes more than %d steps to compile: %s", maxSteps, advice)
	}
	return b.err == nil
}

func (b *budget) errorAt(node int64, format string, args ...any) error {
	at := b.tree.SourceInfo().GetStartLocation(node)
	return Errors{{Line: max(at.Line(), 1), Column: max(at.Column()+1, 1), Message: fmt.Sprintf(format, args...)}}
}

// shape is an upper estimate of a type. The zero value stands for scalars and for the declared types, which are small.
type shape struct {
	parts   int64 // the lists and maps in it
	depth   int64
	unknown int64 // the parts that the checker infers from their use, such as the items of []
}

func (s shape) join(t shape) shape {
	return shape{s.parts + t.parts, max(s.depth, t.depth), s.unknown + t.unknown}
}

// container returns the shape of a list or a map with n items, whose joined shape is s.
func (s shape) container(n int) shape {
	if n == 0 {
		s.unknown++
	}
	return shape{s.parts + 1, s.depth + 1, s.unknown}
}

// spendOnTypes spends the steps of checking the nodes, and returns their joined shape.
func (b *budget) spendOnTypes(nodes ...ast.Expr) (all shape) {
	for _, e := range nodes {
		s := b.shapeOf(e)
		// The checker formats a type again at each of its levels, and each unknown part can become as large as the rest.
		steps := (s.parts + 1) * (s.depth + 1) * (s.unknown + 1)
		if !b.spend(e.ID(), steps, "too many lists and maps, or they're nested too deeply; use flat lists") {
			return shape{}
		}
		if e.Kind() != ast.CallKind || generic[e.AsCall().FunctionName()] {
			all = all.join(s)
		}
	}
	return all
}

// spendOnItems is spendOnTypes for nodes that get one type. Of those without unknown parts, only the largest counts.
func (b *budget) spendOnItems(items []ast.Expr) (all shape) {
	var known shape
	for _, e := range items {
		if s := b.spendOnTypes(e); s.unknown > 0 {
			all = all.join(s)
		} else {
			known = shape{parts: max(known.parts, s.parts), depth: max(known.depth, s.depth)}
		}
	}
	return all.join(known)
}

// spendOnUnknown spends the steps for a name that is not declared. CEL searches all names for similar ones.
func (b *budget) spendOnUnknown(e ast.Expr, name string) {
	b.spend(e.ID(), int64(400+20*len(name)), "too many unknown names; put strings in quotes")
}

// generic has the functions whose result type depends on the types of their arguments.
var generic = map[string]bool{
	operators.Add: true, operators.Conditional: true, operators.Index: true, overloads.TypeConvertType: true,
}

func (b *budget) shapeOf(e ast.Expr) (s shape) {
	if name, ok := containers.ToQualifiedName(e); ok {
		// The checker builds each prefix of the name.
		if !b.spend(e.ID(), int64(strings.Count(name, ".")*len(name)/100), "a name is too long; use fewer fields") {
			return s
		}
		first, _, _ := strings.Cut(name, ".")
		if _, declared := b.variables[name]; declared {
			return b.variables[first] // a macro's variable named request hides request.path
		}
		if _, declared := b.variables[first]; !declared {
			b.spendOnUnknown(e, name)
		}
	}
	switch e.Kind() {
	case ast.SelectKind:
		return b.spendOnTypes(e.AsSelect().Operand())
	case ast.ListKind:
		return b.spendOnItems(e.AsList().Elements()).container(e.AsList().Size())
	case ast.MapKind:
		var keys, values []ast.Expr
		for _, entry := range e.AsMap().Entries() {
			keys, values = append(keys, entry.AsMapEntry().Key()), append(values, entry.AsMapEntry().Value())
		}
		return b.spendOnItems(keys).join(b.spendOnItems(values)).container(e.AsMap().Size())
	case ast.StructKind:
		b.spendOnUnknown(e, e.AsStruct().TypeName())
		for _, field := range e.AsStruct().Fields() {
			b.spendOnTypes(field.AsStructField().Value())
		}
	case ast.CallKind:
		return b.shapeOfCall(e)
	case ast.ComprehensionKind:
		return b.shapeOfMacro(e)
	}
	return s
}

func (b *budget) shapeOfCall(e ast.Expr) shape {
	call := e.AsCall()
	s := b.spendOnTypes(call.Args()...)
	if prefix, ok := containers.ToQualifiedName(call.Target()); ok && b.env.HasFunction(prefix+"."+call.FunctionName()) {
		return s // such as sets.contains
	}
	if !b.env.HasFunction(call.FunctionName()) {
		b.spendOnUnknown(e, call.FunctionName())
	}
	switch {
	case call.IsMemberFunction():
		return s.join(b.spendOnTypes(call.Target()))
	case call.FunctionName() == overloads.TypeConvertType:
		return s.container(1)
	case call.FunctionName() == operators.Index:
		s.unknown++ // if the operand is dynamic
	}
	return s
}

// shapeOfMacro covers macros such as map and exists. It wraps a range with unknown parts in dyn(), which keeps its
// value. Otherwise each use of the macro's variable could double its type, also at the nodes that are already paid for.
func (b *budget) shapeOfMacro(e ast.Expr) shape {
	c := e.AsComprehension()
	item := b.spendOnTypes(c.IterRange())
	if item.unknown > 0 {
		nodes := ast.NewExprFactory()
		dynamic := nodes.NewCall(b.nextID, overloads.TypeConvertDyn, c.IterRange())
		b.nextID++
		e.SetKindCase(nodes.NewComprehension(e.ID(), dynamic, c.IterVar(), c.AccuVar(), c.AccuInit(),
			c.LoopCondition(), c.LoopStep(), c.Result()))
		item = shape{}
	}
	outer := b.variables
	defer func() { b.variables = outer }()
	b.variables = maps.Clone(outer)
	b.variables[c.IterVar()] = item
	return b.spendOnTypes(c.LoopStep())
}
