// SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// The text that each mutant changes occurs once in its file, and a changed Go file is still valid.
func TestMutantsFit(t *testing.T) {
	names := map[string]bool{}
	for _, m := range mutants {
		if names[m.name] {
			t.Errorf("two mutants are called %q", m.name)
		}
		names[m.name] = true
		text, err := os.ReadFile(kit.Source(t, m.file))
		if err != nil {
			t.Fatal(err)
		}
		checkTestExists(t, m)

		changed, err := m.change(string(text))
		if err != nil {
			t.Errorf("%s: %v", m.name, err)
			continue
		}
		if filepath.Ext(m.file) != ".go" {
			continue
		}
		if _, err := parser.ParseFile(token.NewFileSet(), m.file, changed, 0); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
	}
}

// checkTestExists fails if a mutant names a package or a test that is gone.
func checkTestExists(t *testing.T, m mutant) {
	wanted := regexp.MustCompile(m.pattern())

	files, _ := filepath.Glob(kit.Source(t, m.test[0]+"/*_test.go"))
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range testName.FindAllSubmatch(source, -1) {
			if wanted.Match(found[1]) {
				return
			}
		}
	}
	t.Errorf("%s: there is no test for %q", m.name, m.test)
}

var testName = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\(`)
