// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Package quorum can do no I/O, neither itself nor through what its callers give it.
func TestQuorumTakesPlainValues(t *testing.T) {
	paths, _ := filepath.Glob("../../../agent/cluster/quorum/*.go")
	paths = slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") })
	if len(paths) == 0 {
		t.Fatal("package quorum has no files")
	}

	files := token.NewFileSet()
	for _, path := range paths {
		file, err := parser.ParseFile(files, path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}

		for node := range ast.Preorder(file) {
			if !isPlain(node) {
				t.Errorf("%v: package quorum may use only plain values", files.Position(node.Pos()))
			}
		}
	}
}

func isPlain(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.ImportSpec:
		return slices.Contains([]string{"cmp", "maps", "slices", "time"}, strings.Trim(n.Path.Value, "\""))
	case *ast.SelectorExpr:
		from, ok := n.X.(*ast.Ident)
		return !ok || from.Name != "time" || n.Sel.Name == "Duration" || n.Sel.Name == "Second"
	case *ast.InterfaceType, *ast.ChanType:
		return false
	case *ast.Ident:
		return n.Name != "any" && n.Name != "error"
	case *ast.Field, *ast.TypeSpec, *ast.ValueSpec:
		for part := range ast.Preorder(n) {
			if _, ok := part.(*ast.FuncType); ok {
				return false
			}
		}
	}
	return true
}
