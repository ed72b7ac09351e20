// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"cmp"
	"go/ast"
	"go/constant"
	"go/types"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"

	agentconfig "github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/test/kit"
)

// addSource adds the lists that come from Go source. The program of that source must be built, so that no module has to
// be downloaded.
func (l lists) addSource(t *testing.T, dir string) {
	config := &packages.Config{Dir: dir, Mode: packages.LoadSyntax, Env: append(os.Environ(), "CGO_ENABLED=0")}
	patterns := []string{"./agent/...", "./bpf/...", "./cmd/...", "./gossip/...", "./internal/...", "./proxy/..."}

	all := kit.Must(packages.Load(config, patterns...))(t)
	for _, p := range all {
		if len(p.Errors) > 0 {
			t.Fatal(p.Errors)
		}
		name := strings.TrimPrefix(p.PkgPath, module+"/")
		if name == "cmd/curfew-demo" || strings.HasPrefix(name, "internal/demo/") {
			continue // it plays a provider and a user, whose routes and files are not ours
		}
		if isPublic(name) {
			l.addNames(name, p.Types.Scope())
		}
		if name == "agent/config" {
			l.addKeys("", p.Types.Scope().Lookup("Config").Type())
		}
		l.addExitCodes(p.Types.Scope())
		for _, file := range p.Syntax {
			ast.PreorderStack(file, nil, func(n ast.Node, above []ast.Node) bool {
				if s, ok := n.(*ast.StructType); ok {
					l.addFields(name, above[len(above)-1], p.TypesInfo.TypeOf(s).(*types.Struct))
				}
				l.addRoutes(p.TypesInfo, n)
				l.addLiterals(name, p.TypesInfo, n)
				return true
			})
		}
	}
	l.addHandover(all)
}

// isPublic reports whether other programs may import a package.
func isPublic(pkg string) bool { return pkg == "agent/api" || pkg == "agent/control" }

// addNames adds exported names and methods.
func (l lists) addNames(pkg string, scope *types.Scope) {
	for _, name := range scope.Names() {
		object := scope.Lookup(name)
		if !object.Exported() {
			continue
		}
		l.add("go-names", pkg, name)
		if named, ok := object.Type().(*types.Named); ok && named.Obj() == object {
			for method := range named.Methods() {
				if method.Exported() {
					l.add("go-names", pkg, name+"."+method.Name())
				}
			}
		}
	}
}

var exitCode = regexp.MustCompile(`^[Ee]xit([A-Z]\w+)$`)

func (l lists) addExitCodes(scope *types.Scope) {
	for _, name := range scope.Names() {
		c, isConstant := scope.Lookup(name).(*types.Const)
		if m := exitCode.FindStringSubmatch(name); m != nil && isConstant && c.Type() == types.Typ[types.UntypedInt] {
			l.add("exit-codes", c.Val().String(), strings.ToLower(m[1]))
		}
	}
}

// addKeys adds the configuration keys below a type.
func (l lists) addKeys(prefix string, typ types.Type) {
	switch typ := typ.Underlying().(type) {
	case interface{ Elem() types.Type }:
		l.addKeys(prefix, typ.Elem())
	case *types.Struct:
		for i := range typ.NumFields() {
			if key := reflect.StructTag(typ.Tag(i)).Get("yaml"); key != "" && key != "-" {
				l.add("keys", prefix+key)
				for _, choice := range agentconfig.Choices(reflect.StructTag(typ.Tag(i))) {
					l.add("keys", prefix+key, choice)
				}
				l.addKeys(prefix+key+".", typ.Field(i).Type())
			}
		}
	}
}

// addFields adds the fields of a struct that is stored, sent or printed: JSON names, and protobuf numbers. Private types
// are listed without a name or a package, so that they can be renamed and moved.
func (l lists) addFields(pkg string, parent ast.Node, s *types.Struct) {
	owner := "private"
	if spec, ok := parent.(*ast.TypeSpec); ok && spec.Name.IsExported() && isPublic(pkg) {
		owner = pkg + "." + spec.Name.Name
	}
	if !strings.Contains(s.String(), `json:\"`) {
		return
	}
	for i := range s.NumFields() {
		tag := reflect.StructTag(s.Tag(i))
		name, _, _ := strings.Cut(tag.Get("json"), ",")
		if number, _, ok := strings.Cut(tag.Get("protobuf"), ",name="); ok {
			name += " " + number
		}
		if s.Field(i).Exported() && name != "-" {
			l.add("fields", owner, cmp.Or(name, s.Field(i).Name()))
		}
	}
}

var (
	routePattern = regexp.MustCompile(`^([A-Z]+ )?/\S`)
	wildcard     = regexp.MustCompile(`\{\w+\}`)
)

// addRoutes adds the patterns in calls of Handle and HandleFunc, in the keys of tables, and in a switch on a URL's path.
func (l lists) addRoutes(info *types.Info, n ast.Node) {
	add := func(pattern string) {
		if routePattern.MatchString(pattern) {
			l.add("routes", wildcard.ReplaceAllString(pattern, "{}"))
		}
	}
	switch n := n.(type) {
	case *ast.CallExpr:
		if f, ok := n.Fun.(*ast.SelectorExpr); ok && strings.HasPrefix(f.Sel.Name, "Handle") && len(n.Args) == 2 {
			add(textOf(info, n.Args[0]))
		}
	case *ast.SwitchStmt:
		if n.Tag != nil && strings.HasSuffix(types.ExprString(n.Tag), "URL.Path") {
			for _, clause := range n.Body.List {
				for _, path := range clause.(*ast.CaseClause).List {
					add(textOf(info, path))
				}
			}
		}
	case *ast.KeyValueExpr:
		routes := len(l["routes"])
		if byMethod, ok := n.Value.(*ast.CompositeLit); ok {
			for _, entry := range byMethod.Elts {
				if method, ok := entry.(*ast.KeyValueExpr); ok {
					add(textOf(info, method.Key) + " " + textOf(info, n.Key))
				}
			}
		}
		if len(l["routes"]) == routes { // not a table of methods
			add(textOf(info, n.Key))
		}
	}
}

var (
	variableName = regexp.MustCompile(`^CURFEW_[A-Z]+$`)
	fileName     = regexp.MustCompile(`^[a-z][\w.-]*\.(json|jsonl|journal|db|key|pem|pk8|p12|sock)$`)
)

// addLiterals adds the query parameters of the operators' API, environment variables, and the names of stored files.
func (l lists) addLiterals(pkg string, info *types.Info, n ast.Node) {
	switch n := n.(type) {
	case *ast.CallExpr:
		if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "FormValue" && pkg == "agent/control/server" {
			l.add("literals", "query", textOf(info, n.Args[0]))
		}
	case *ast.BasicLit:
		text := textOf(info, n)
		if (variableName.MatchString(text) || fileName.MatchString(text)) && !slices.Contains(l["literals"], text) {
			l.add("literals", text)
		}
	}
}

// textOf returns the value of a constant string, or "".
func textOf(info *types.Info, e ast.Expr) string {
	if v := info.Types[e].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	return ""
}
