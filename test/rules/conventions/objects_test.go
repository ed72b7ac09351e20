// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"fmt"
	"go/ast"
	"go/types"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// plainTypes has the JSON form of the Go types that are no objects, by their names without the package.
var plainTypes = map[string]string{
	"bool": "boolean", "RawMessage": "any JSON", "Time": "time", "Addr": "address", "AddrPort": "address:port",

	"string": "string", "ID": "string", "Key": "string", "Fingerprint": "string", "Reason": "string",
	"ProblemKind": "string",

	"int": "number", "uint32": "number", "uint64": "number", "Seconds": "number", "Instant": "number", "Leg": "number",
	"TunnelID": "number",
}

// object returns the section about a struct: its comment, its fields, and the values that these can have.
func (g *generator) object(name string) string {
	s, ok := g.structs[name]
	if !ok {
		g.t.Fatalf("%s: there is no struct %s", g.page, name)
	}

	text := fmt.Sprintf("### %s\n\n%s\n", name, g.summary(s.comment, name))
	var fields []*ast.Field
	for _, f := range s.fields {
		if len(f.Names) == 0 {
			text += fmt.Sprintf("It has all fields of %s.\n", g.link(lastName(f.Type)))
		} else if jsonName(f) != "-" {
			fields = append(fields, f)
		}
	}

	text += g.fieldList(name, fields)
	for _, f := range s.fields {
		if len(f.Names) > 0 {
			text += g.valuesOf(name, f)
		}
	}
	return text
}

// summary returns the comment of a struct, without the beginning "Name is", which only repeats the heading.
func (g *generator) summary(comment, name string) string {
	if rest, ok := strings.CutPrefix(comment, name+" is "); ok {
		return sentence(g.prose(rest, name))
	}
	return g.prose(comment, name)
}

func jsonName(f *ast.Field) string {
	name, _, _ := strings.Cut(reflect.StructTag(literal(f.Tag)).Get("json"), ",")
	return name
}

func commentOf(f *ast.Field) string { return firstParagraph(f.Doc, f.Comment) }

// fieldList lists the fields with their comments. Those without one share the first item.
func (g *generator) fieldList(owner string, fields []*ast.Field) string {
	var obvious []*ast.Field
	var items string
	for len(fields) > 0 {
		group := fields[:underOneComment(fields)]
		fields = fields[len(group):]

		comment := commentOf(group[0])
		if comment == "" {
			obvious = append(obvious, group...)
			continue
		}
		if len(group) == 1 {
			comment = withoutName(comment, group[0].Names[0].Name)
		}
		items += fmt.Sprintf("- %s\n", g.fieldItem(group, g.prose(comment, owner)))
	}

	if len(obvious) > 0 {
		items = fmt.Sprintf("- %s\n", g.namesAndTypes(obvious)) + items
	}
	return "\n" + items
}

// fieldItem joins fields with their description. If that names each of several fields, it only gains their types.
func (g *generator) fieldItem(fields []*ast.Field, description string) string {
	isMissing := func(f *ast.Field) bool { return !strings.Contains(description, code(jsonName(f))) }
	if len(fields) == 1 || slices.ContainsFunc(fields, isMissing) {
		return g.namesAndTypes(fields) + ": " + description
	}

	for _, f := range fields {
		description = strings.Replace(description, code(jsonName(f)), g.namesAndTypes([]*ast.Field{f}), 1)
	}
	return description
}

// underOneComment counts the first field, and the fields after it that only its comment describes.
func underOneComment(fields []*ast.Field) int {
	named := goName.FindAllString(firstParagraph(fields[0].Doc), -1)

	for i, f := range fields[1:] {
		if commentOf(f) != "" || !slices.Contains(named, f.Names[0].Name) {
			return i + 1
		}
	}
	return len(fields)
}

// namesAndTypes returns a text such as "`id`, `name` (string); `count` (number)". Strings alone need no type.
func (g *generator) namesAndTypes(fields []*ast.Field) string {
	var kinds []string
	names := map[string][]string{} // by kind
	for _, f := range fields {
		kind := g.jsonType(f.Type)
		if names[kind] == nil {
			kinds = append(kinds, kind)
		}
		names[kind] = append(names[kind], code(jsonName(f)))
	}

	if slices.Equal(kinds, []string{"string"}) {
		return strings.Join(names["string"], ", ")
	}

	var groups []string
	for _, kind := range kinds {
		groups = append(groups, fmt.Sprintf("%s (%s)", strings.Join(names[kind], ", "), kind))
	}
	return strings.Join(groups, "; ")
}

func (g *generator) jsonType(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return g.jsonType(e.X)
	case *ast.ArrayType:
		return "list of " + g.jsonType(e.Elt)
	case *ast.MapType:
		return "map of " + g.jsonType(e.Value)
	}

	name := lastName(e)
	if plain, ok := plainTypes[name]; ok {
		return plain
	}
	if _, ok := g.structs[name]; !ok {
		g.t.Fatalf("add the JSON form of %s to plainTypes", types.ExprString(e))
	}
	return g.link(name)
}

// valuesOf lists the constants of a block whose comment begins with "Values of Owner.Field". Further sentences of
// that comment introduce the list.
func (g *generator) valuesOf(owner string, f *ast.Field) string {
	beginning := regexp.MustCompile(`^Values of ` + owner + `\.` + f.Names[0].Name + `\b`)

	var list string
	for _, c := range g.constants {
		if !beginning.MatchString(c.blockComment) {
			continue
		}

		if list == "" {
			_, remark, _ := strings.Cut(c.blockComment, ". ")
			list = strings.TrimRight(fmt.Sprintf("\nValues of %s: %s", code(jsonName(f)), g.prose(remark, owner)), " ")
			list += "\n\n"
		}

		list += "- " + code(c.value)
		if c.comment != "" {
			list += ": " + g.prose(c.comment, owner)
		}
		list += "\n"
	}
	return list
}

// goName matches what can be an exported name in a comment, such as Left, KillResult.Left or [api.KillResult].
var goName = regexp.MustCompile(`\[api\.\w+\]|\b[A-Z]\w+(?:\.[A-Z]\w+)?`)

// prose turns a comment into text for a reader of JSON. Fields get their JSON names, constants become their values,
// and structs become links. owner is the struct that the comment belongs to, or empty.
func (g *generator) prose(comment, owner string) string {
	comment = strings.NewReplacer("not nil", "present", "nil", "absent").Replace(comment)

	return goName.ReplaceAllStringFunc(comment, func(word string) string {
		name := strings.TrimSuffix(strings.TrimPrefix(word, "[api."), "]")
		if other, field, ok := strings.Cut(name, "."); ok && g.field(other, field) != "" {
			if other == owner {
				return g.field(other, field)
			}
			return g.field(other, field) + " of " + g.link(other)
		}

		if name == owner || name == "ID" { // as in "the ID of a session"
			return word
		}
		if field := g.field(owner, name); field != "" {
			return field
		}
		if _, ok := g.structs[name]; ok {
			return g.link(name)
		}
		if value := g.value(name); value != "" {
			if strings.HasPrefix(name, "Max") { // a number
				return value
			}
			return code(value)
		}

		if name != word {
			g.t.Errorf("a comment links to %s, which is no struct", word)
		}
		return word
	})
}

// field returns the JSON name of a field as code, or "" if the struct has no such field.
func (g *generator) field(owner, name string) string {
	for _, f := range g.structs[owner].fields {
		if len(f.Names) > 0 && f.Names[0].Name == name {
			return code(jsonName(f))
		}
	}
	return ""
}
