// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

// In an upgrade, the processes of two versions send each other private structs by gob and by JSON. Both formats go by
// the names of fields, and silently drop a field that the reader does not know. So the list "handover" has each field
// with its type, and the value of each constant. It names types without their packages, so they can move.

const handoverPackage = module + "/agent/daemon/handover"

// handoverTypes are the types that no call reveals: the kind of a frame, and the JSON of the privileged process.
var handoverTypes = []string{"kind", "inheritance", "checkRequest", "checkResult"}

// handoverList collects the entries of the list.
type handoverList struct {
	lists
	seen map[*types.Named]bool
}

func (l lists) addHandover(all []*packages.Package) {
	h := handoverList{l, map[*types.Named]bool{}}
	for _, p := range all {
		if p.PkgPath == module+"/agent" || strings.HasPrefix(p.PkgPath, module+"/agent/daemon/") {
			for _, name := range handoverTypes {
				if object, ok := p.Types.Scope().Lookup(name).(*types.TypeName); ok {
					h.describe(object.Type())
				}
			}
		}
		for _, file := range p.Syntax {
			for n := range ast.Preorder(file) {
				h.addMessages(p.TypesInfo, n)
				if spec, ok := n.(*ast.ValueSpec); ok && p.PkgPath == handoverPackage {
					h.addSentinels(spec)
				}
			}
		}
	}
}

// addMessages adds the values that a call passes as "any" to package gob or package handover.
func (h handoverList) addMessages(info *types.Info, n ast.Node) {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return
	}
	f := typeutil.StaticCallee(info, call)
	if f == nil || f.Pkg() == nil || f.Pkg().Path() != "encoding/gob" && f.Pkg().Path() != handoverPackage {
		return
	}
	params := f.Signature().Params()
	for i, arg := range call.Args[:min(len(call.Args), params.Len())] {
		if params.At(i).Type().String() == "any" {
			h.describe(info.TypeOf(arg))
		}
	}
}

// addSentinels adds the errors that travel as their positions in a list.
func (h handoverList) addSentinels(spec *ast.ValueSpec) {
	if spec.Names[0].Name == "sentinels" {
		for i, e := range spec.Values[0].(*ast.CompositeLit).Elts {
			h.add("handover", "sentinels", types.ExprString(e), "=", fmt.Sprint(i))
		}
	}
}

// describe returns a type as gob sees it, and adds the fields and constants below it.
func (h handoverList) describe(typ types.Type) string {
	switch typ := types.Unalias(typ).(type) {
	case *types.Named:
		return h.describeNamed(typ)
	case *types.Pointer:
		return h.describe(typ.Elem())
	case *types.Slice:
		return "[]" + h.describe(typ.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", typ.Len(), h.describe(typ.Elem()))
	case *types.Map:
		return fmt.Sprintf("map[%s]%s", h.describe(typ.Key()), h.describe(typ.Elem()))
	case *types.Struct:
		return "{" + strings.Join(h.fields(typ), "; ") + "}"
	case *types.Basic:
		return types.Typ[typ.Kind()].Name() // uint8 for byte
	}
	return "any"
}

func (h handoverList) describeNamed(typ *types.Named) string {
	name, pkg, isNew := typ.Obj().Name(), typ.Obj().Pkg(), !h.seen[typ]
	h.seen[typ] = true
	if s, ok := typ.Underlying().(*types.Struct); ok {
		if isNew && strings.HasPrefix(pkg.Path(), module) { // the others, such as time.Time, encode themselves
			for _, field := range h.fields(s) {
				h.add("handover", name+"."+field)
			}
		}
		return name
	}
	if isNew && pkg != nil && strings.HasPrefix(pkg.Path(), module) {
		for _, constant := range pkg.Scope().Names() {
			c, ok := pkg.Scope().Lookup(constant).(*types.Const)
			if ok && c.Type() == typ && constant != "targets" { // that one counts the others
				h.add("handover", name, constant, "=", c.Val().ExactString())
			}
		}
	}
	return h.describe(typ.Underlying())
}

// fields returns the exported fields of a struct with their types, sorted.
func (h handoverList) fields(s *types.Struct) (list []string) {
	for field := range s.Fields() {
		if field.Exported() {
			list = append(list, field.Name()+" "+h.describe(field.Type()))
		}
	}
	slices.Sort(list)
	return list
}
