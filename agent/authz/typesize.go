// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"fmt"

	"cel.dev/cel-go/common/ast"
)

// maxTypeSize limits the parts of one type: map(string, list(int)) has four. The type checker's work grows much faster
// than that size, and each .map(x, {x: x}) doubles it. CEL's own limits do not prevent this.
const maxTypeSize = 16

// typeSizes estimates the sizes of the types in an expression before it is checked. It does not see the types that the
// checker infers for the items of an empty list.
type typeSizes struct {
	variables map[string]int // of the macros around the present expression
	tooLarge  ast.Expr       // the first expression beyond maxTypeSize
}

// checkTypeSizes returns Errors if a parsed expression builds a type beyond maxTypeSize.
func checkTypeSizes(parsed *ast.AST) error {
	sizes := typeSizes{variables: map[string]int{}}
	if sizes.of(parsed.Expr()); sizes.tooLarge == nil {
		return nil
	}
	at := parsed.SourceInfo().GetStartLocation(sizes.tooLarge.ID())
	return Errors{{Line: max(at.Line(), 1), Column: max(at.Column()+1, 1), Message: fmt.Sprintf(
		"lists and maps are nested too deep: the type has more than %d parts; use flat lists", maxTypeSize)}}
}

// of returns the size of the type of e. Declared variables and results of functions count as one part.
func (s *typeSizes) of(e ast.Expr) int {
	size := 1
	switch e.Kind() {
	case ast.IdentKind:
		size = max(size, s.variables[e.AsIdent()])
	case ast.SelectKind:
		size = s.of(e.AsSelect().Operand())
	case ast.ListKind:
		size += s.largest(e.AsList().Elements()...)
	case ast.MapKind:
		keys, values := 1, 1
		for _, entry := range e.AsMap().Entries() {
			keys, values = max(keys, s.of(entry.AsMapEntry().Key())), max(values, s.of(entry.AsMapEntry().Value()))
		}
		size += keys + values
	case ast.StructKind:
		for _, field := range e.AsStruct().Fields() {
			s.of(field.AsStructField().Value())
		}
	case ast.CallKind:
		size = s.ofCall(e.AsCall())
	case ast.ComprehensionKind:
		size = s.ofComprehension(e.AsComprehension())
	}
	if size > maxTypeSize && s.tooLarge == nil {
		s.tooLarge = e
	}
	return min(size, maxTypeSize)
}

func (s *typeSizes) largest(list ...ast.Expr) int {
	size := 1
	for _, e := range list {
		size = max(size, s.of(e))
	}
	return size
}

func (s *typeSizes) ofCall(call ast.CallExpr) int {
	size := s.largest(call.Args()...)
	if call.IsMemberFunction() {
		size = max(size, s.of(call.Target()))
	}
	if call.FunctionName() == "type" { // the only function that wraps the type of its argument
		size++
	}
	return size
}

// ofComprehension covers the macros, such as map and exists. Their variable is an item of the range.
func (s *typeSizes) ofComprehension(c ast.ComprehensionExpr) int {
	outer := s.variables[c.IterVar()]
	s.variables[c.IterVar()] = s.of(c.IterRange()) - 1
	size := s.largest(c.AccuInit(), c.LoopStep())
	s.variables[c.IterVar()] = outer
	return size
}
