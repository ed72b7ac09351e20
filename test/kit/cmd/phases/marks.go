// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
)

// marks has the names of a package's tests that ask for make test-long.
type marks struct {
	long       []string // they call kit.Long
	partlyLong []string // they call kit.Selects
}

// readMarks reads the tests in a directory. A skip at run time would not do: make test-long must leave out the tests
// that say nothing.
func readMarks(dir string) (m marks, err error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return m, err
	}

	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return m, err
		}

		for _, declaration := range file.Decls {
			f, isFunction := declaration.(*ast.FuncDecl)
			if !isFunction {
				continue
			}

			isLong := calls(f, "kit.Long")
			isPartlyLong := calls(f, "kit.Selects")
			isTest := strings.HasPrefix(f.Name.Name, "Test")

			switch {
			case (isLong || isPartlyLong) && !isTest:
				return m, fmt.Errorf("%s: %s: only a Test function may call kit.Long or kit.Selects", path, f.Name)
			case isPartlyLong && (isLong || phaseOf(dir).target() != "test"):
				return m, fmt.Errorf("%s: %s is long as a whole: remove its call of kit.Selects", path, f.Name)
			case isLong:
				m.long = append(m.long, f.Name.Name)
			case isPartlyLong:
				m.partlyLong = append(m.partlyLong, f.Name.Name)
			}
		}
	}
	return m, nil
}

func calls(f *ast.FuncDecl, name string) bool {
	for node := range ast.Preorder(f) {
		if call, isCall := node.(*ast.CallExpr); isCall && types.ExprString(call.Fun) == name {
			return true
		}
	}
	return false
}
