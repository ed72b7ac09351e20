// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// hidesAction reports whether an if statement begins with something that its condition does not use, as in
// "if close(done); err == nil". A declaration is fine: its scope is the reason to put it there.
func hidesAction(s *ast.IfStmt) bool {
	var changed []ast.Expr
	switch init := s.Init.(type) {
	case nil:
		return false
	case *ast.AssignStmt:
		if init.Tok == token.DEFINE {
			return false
		}
		changed = init.Lhs
	case *ast.IncDecStmt:
		changed = []ast.Expr{init.X}
	}
	for n := range ast.Preorder(s.Cond) {
		for _, target := range changed {
			if e, ok := n.(ast.Expr); ok && types.ExprString(e) == types.ExprString(target) {
				return false
			}
		}
	}
	return true
}

// hiddenActions returns the lines of such statements in a file.
func hiddenActions(t *testing.T, path string, source any) (lines []int) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(file) {
		if s, ok := n.(*ast.IfStmt); ok && hidesAction(s) {
			lines = append(lines, files.Position(s.Pos()).Line)
		}
	}
	return lines
}

// testdata/hidden-actions.txt says how many each older file still has. Add no line to it.
func TestNoNewIfHidesAnAction(t *testing.T) {
	list, err := os.ReadFile("testdata/hidden-actions.txt")
	if err != nil {
		t.Fatal(err)
	}
	allowed := map[string]int{}
	for line := range strings.Lines(string(list)) {
		var name string
		var count int
		if _, err := fmt.Sscan(line, &name, &count); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		allowed[name] = count
	}
	err = filepath.WalkDir("../../..", func(path string, d fs.DirEntry, err error) error {
		if err == nil && (d.Name() == ".git" || d.Name() == "node_modules") && d.IsDir() {
			return filepath.SkipDir
		}
		if name := strings.TrimPrefix(path, "../../../"); strings.HasSuffix(name, ".go") {
			if lines := hiddenActions(t, path, nil); len(lines) > allowed[name] {
				t.Errorf("%s, lines %v: write the action on a line of its own, before the if", name, lines)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestHidesAction(t *testing.T) {
	for head, want := range map[string]bool{
		"close(done); err == nil": true, "p.released = true; p.cluster != nil": true, "n++; full": true,
		"err := f(); err != nil": false, "s.x, err = f(); err != nil": false, "n++; n > 3": false, "ok": false,
	} {
		if got := hiddenActions(t, "", "package p; func f() { if "+head+" {} }"); (len(got) > 0) != want {
			t.Errorf("if %s: lines %v", head, got)
		}
	}
}
