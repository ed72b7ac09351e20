// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
)

// A mark is a call in the body of a Test function that decides when it runs.
type mark string

const (
	markCore    mark = "kit.Core"
	markExtra   mark = "kit.Extra"
	markLong    mark = "kit.Long"
	markSelects mark = "kit.Selects"
)

// A test is a function that go test runs: a test, an example, or a fuzz target with its seeds.
type test struct {
	dir, name string
	mark      mark // empty if it has none
}

var testName = regexp.MustCompile(`^(Test|Example|Fuzz)`)

// readTests returns the tests of the packages in dirs. A skip at run time would not do in place of the marks: go test
// would link each suite in each phase, and an unmarked test could not be left out.
func readTests(dirs []string) (all []test, err error) {
	for _, dir := range dirs {
		paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
		if err != nil {
			return nil, err
		}

		for _, path := range paths {
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}

			found, err := testsIn(dir, file)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", path, err)
			}
			all = append(all, found...)
		}
	}
	return all, nil
}

func testsIn(dir string, file *ast.File) (found []test, err error) {
	for _, declaration := range file.Decls {
		f, isFunction := declaration.(*ast.FuncDecl)
		if !isFunction {
			continue
		}

		t := test{dir: dir, name: f.Name.Name}
		marks := marksIn(f)
		if len(marks) > 0 {
			t.mark = marks[0]
		}

		switch isTest := f.Recv == nil && testName.MatchString(t.name) && t.name != "TestMain"; {
		case !isTest && t.mark != "":
			err = fmt.Errorf("only a Test function may call %s", t.mark)
		case len(marks) > 1:
			err = fmt.Errorf("it calls both %s and %s: remove one", marks[0], marks[1])
		case isTest:
			found = append(found, t)
			err = t.checkMark()
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", t.name, err)
		}
	}
	return found, nil
}

func marksIn(f *ast.FuncDecl) (found []mark) {
	for node := range ast.Preorder(f) {
		call, isCall := node.(*ast.CallExpr)
		if !isCall {
			continue
		}

		m := mark(types.ExprString(call.Fun))
		if slices.Contains([]mark{markCore, markExtra, markLong, markSelects}, m) && !slices.Contains(found, m) {
			found = append(found, m)
		}
	}
	return found
}

// checkMark refuses a mark that would mean nothing in the test's package.
func (t test) checkMark() error {
	usual := phaseOf(t.dir)

	switch {
	case (t.mark == markCore || t.mark == markSelects) && usual != agents:
		return fmt.Errorf("%s is for suites of the phase %s, and this package is in the phase %s", t.mark, agents, usual)
	case t.mark == markExtra && usual != unit && usual != core:
		return errors.New("it is outside make test anyway: remove its call of kit.Extra")
	}
	return nil
}
