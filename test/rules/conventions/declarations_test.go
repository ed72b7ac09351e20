// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// declarations is what the generated pages need from the source of one package.
type declarations struct {
	structs   map[string]structType
	constants []constant // in the order of the source
	routes    []route
}

type structType struct {
	comment string
	fields  []*ast.Field
}

// constant is a constant whose value is a literal.
type constant struct {
	name, value, comment string
	blockComment         string // above its const ( ... )
}

// route is an entry of a map[string]route, as in agent/control/server/routes.go.
type route struct {
	pattern, comment string
	role             string // the name of a constant; empty if all callers pass
}

// parsePackage reads the files in a directory of the repository, except tests.
func parsePackage(t *testing.T, dir string) *declarations {
	paths, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no source in %s: %v", dir, err)
	}

	d := &declarations{structs: map[string]structType{}}
	files := token.NewFileSet()
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}

		file, err := parser.ParseFile(files, path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if decl, ok := decl.(*ast.GenDecl); ok {
				d.add(decl)
			}
		}
		d.addRoutes(files, file)
	}
	return d
}

func (d *declarations) add(decl *ast.GenDecl) {
	for _, spec := range decl.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			if s, ok := spec.Type.(*ast.StructType); ok {
				d.structs[spec.Name.Name] = structType{firstParagraph(decl.Doc), s.Fields.List}
			}

		case *ast.ValueSpec:
			if decl.Tok != token.CONST || len(spec.Values) != 1 || literal(spec.Values[0]) == "" {
				continue
			}

			c := constant{name: spec.Names[0].Name, value: literal(spec.Values[0])}
			if decl.Lparen.IsValid() {
				c.comment = firstParagraph(spec.Doc, spec.Comment)
				c.blockComment = firstParagraph(decl.Doc)
			} else {
				c.comment = firstParagraph(decl.Doc)
			}
			d.constants = append(d.constants, c)
		}
	}
}

func (d *declarations) addRoutes(files *token.FileSet, file *ast.File) {
	commentAbove := map[int]*ast.CommentGroup{} // by line
	for _, comment := range file.Comments {
		commentAbove[files.Position(comment.End()).Line+1] = comment
	}

	for node := range ast.Preorder(file) {
		table, ok := node.(*ast.CompositeLit)
		if !ok {
			continue
		}
		if m, ok := table.Type.(*ast.MapType); !ok || lastName(m.Value) != "route" {
			continue
		}

		for _, element := range table.Elts {
			entry := element.(*ast.KeyValueExpr)
			d.routes = append(d.routes, route{
				pattern: literal(entry.Key),
				comment: firstParagraph(commentAbove[files.Position(entry.Pos()).Line]),
				role:    lastName(entry.Value.(*ast.CompositeLit).Elts[0]),
			})
		}
	}
}

// literal returns the text of a string or a number, or "" for other expressions.
func literal(e ast.Expr) string {
	l, ok := e.(*ast.BasicLit)
	if !ok {
		return ""
	}

	if text, err := strconv.Unquote(l.Value); err == nil {
		return text
	}
	return l.Value
}

// lastName returns a name without its package, or "" for other expressions.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// firstParagraph joins the first paragraphs of comments into one line. Further paragraphs are for Go programmers, and
// stay out of the manual.
func firstParagraph(comments ...*ast.CommentGroup) string {
	var words []string
	for _, comment := range comments {
		first, _, _ := strings.Cut(comment.Text(), "\n\n")
		words = append(words, strings.Fields(first)...)
	}
	return strings.Join(words, " ")
}
