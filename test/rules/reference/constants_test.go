// SPDX-License-Identifier: Apache-2.0

package reference

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// constant is a constant whose value is a literal. Reflection can't see constants, so they're read from the source.
type constant struct {
	name, value, comment string
	blockComment         string // above its const ( ... )
}

// constantsOf returns the constants of a package, in the order of the source.
func constantsOf(t *testing.T, dir string) (list []constant) {
	for _, path := range kit.Must(filepath.Glob(filepath.Join(kit.Source(t, dir), "*.go")))(t) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}

		file := kit.Must(parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments))(t)
		for _, decl := range file.Decls {
			if block, ok := decl.(*ast.GenDecl); ok && block.Tok == token.CONST {
				list = append(list, constantsIn(block)...)
			}
		}
	}
	return list
}

func constantsIn(block *ast.GenDecl) (list []constant) {
	for _, spec := range block.Specs {
		spec := spec.(*ast.ValueSpec)
		if len(spec.Values) != 1 {
			continue
		}
		literal, ok := spec.Values[0].(*ast.BasicLit)
		if !ok {
			continue
		}

		c := constant{name: spec.Names[0].Name, value: literal.Value, comment: firstParagraph(block.Doc.Text())}
		if text, err := strconv.Unquote(c.value); err == nil {
			c.value = text
		}
		if block.Lparen.IsValid() {
			c.blockComment = c.comment
			c.comment = strings.TrimSpace(firstParagraph(spec.Doc.Text()) + " " + firstParagraph(spec.Comment.Text()))
		}
		list = append(list, c)
	}
	return list
}
