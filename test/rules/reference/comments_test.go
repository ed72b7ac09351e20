// SPDX-License-Identifier: Apache-2.0

package reference

import (
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/invopop/jsonschema"

	"github.com/curfew-proxy/curfew/test/kit"
)

// writer turns Go comments into text for a reader of JSON.
type writer struct {
	comments  map[string]string       // by package, type and field, as jsonschema names them
	structs   map[string]reflect.Type // that appear in requests and responses
	constants []constant
}

func newWriter(t *testing.T) *writer {
	w := &writer{structs: map[string]reflect.Type{}, constants: constantsOf(t, "agent/api")}

	t.Chdir(kit.Source(t, "."))
	var source jsonschema.Reflector
	for _, dir := range []string{"agent/api", "internal/session"} {
		kit.Check(t, source.AddGoComments("github.com/curfew-proxy/curfew", dir, jsonschema.WithFullComment()))
	}
	w.comments = source.CommentMap

	for _, op := range operations {
		for _, value := range []any{op.query, op.request, op.response, op.pending} {
			if value != nil {
				w.addStructs(t, reflect.TypeOf(value))
			}
		}
	}
	return w
}

func (w *writer) addStructs(t *testing.T, typ reflect.Type) {
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		w.addStructs(t, typ.Elem())

	case reflect.Struct:
		known := w.structs[typ.Name()]
		if known == typ || typ.Name() == "" || scalar(typ) != nil {
			return
		}
		if known != nil {
			t.Fatalf("%v and %v would share one schema", known, typ)
		}

		w.structs[typ.Name()] = typ
		for field := range typ.Fields() {
			if field.Anonymous || jsonName(field) != "" {
				w.addStructs(t, field.Type)
			}
		}
	}
}

// describe returns the description of a type, or of one of its fields.
func (w *writer) describe(typ reflect.Type, field string) string {
	if field == "" {
		comment := firstParagraph(w.comments[typ.PkgPath()+"."+typ.Name()])
		if rest, ok := strings.CutPrefix(comment, typ.Name()+" is "); ok {
			comment = rest
		}
		return sentence(w.prose(comment, typ))
	}

	text := sentence(w.prose(withoutName(w.fieldComment(typ, field), field), typ))
	return strings.TrimSpace(text + w.valuesOf(typ, field))
}

// fieldComment also finds a comment that describes several fields, above the first of them.
func (w *writer) fieldComment(typ reflect.Type, name string) (comment string) {
	for field := range typ.Fields() {
		own := firstParagraph(w.comments[typ.PkgPath()+"."+typ.Name()+"."+field.Name])
		if own != "" || !regexp.MustCompile(`\b`+field.Name+`\b`).MatchString(comment) {
			comment = own
		}
		if field.Name == name {
			return comment
		}
	}
	return ""
}

// valuesOf lists the constants of a block whose comment begins with "Values of Type.Field". They aren't an enum, because
// a generated client must accept the values of later releases.
func (w *writer) valuesOf(typ reflect.Type, field string) (list string) {
	isAbout := regexp.MustCompile(`^Values of (\S+ and )?` + typ.Name() + `\.` + field + `\b`)

	for _, c := range w.constants {
		if !isAbout.MatchString(c.blockComment) {
			continue
		}
		if list == "" {
			_, remark, _ := strings.Cut(c.blockComment, ". ")
			list = strings.TrimRight("\n\nOne of these values. "+w.prose(remark, typ), " ") + "\n"
		}
		list += strings.TrimSuffix("\n- `"+c.value+"`: "+w.prose(c.comment, typ), ": ")
	}
	return list
}

// goName matches what can be an exported name in a comment, such as Left or KillResult.Left.
var goName = regexp.MustCompile(`\b[A-Z]\w+(?:\.[A-Z]\w+)?`)

// prose gives fields their JSON names, and replaces constants by their values. The comment belongs to owner, if it
// isn't nil.
func (w *writer) prose(comment string, owner reflect.Type) string {
	comment = strings.NewReplacer("not nil", "present", "nil", "absent").Replace(comment)

	return goName.ReplaceAllStringFunc(comment, func(word string) string {
		if other, field, ok := strings.Cut(word, "."); ok && fieldName(w.structs[other], field) != "" {
			return fieldName(w.structs[other], field) + " of " + other
		}
		if word == "ID" || (owner != nil && word == owner.Name()) { // as in "the ID of a session"
			return word
		}
		if name := fieldName(owner, word); name != "" {
			return name
		}

		for _, c := range w.constants {
			if c.name == word && strings.HasPrefix(word, "Max") { // a number
				return c.value
			} else if c.name == word {
				return "`" + c.value + "`"
			}
		}
		return word
	})
}

// fieldName returns the JSON name of a field as code, or "" if there is no such struct or field.
func fieldName(typ reflect.Type, goName string) string {
	if typ == nil || typ.Kind() != reflect.Struct {
		return ""
	}
	if field, ok := typ.FieldByName(goName); ok && jsonName(field) != "" {
		return "`" + jsonName(field) + "`"
	}
	return ""
}

// jsonName returns "" for a field that isn't encoded under a name of its own.
func jsonName(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return strings.TrimSuffix(name, "-")
}

// firstParagraph returns one line. Further paragraphs are for Go programmers, and stay out of the manual.
func firstParagraph(comment string) string {
	first, _, _ := strings.Cut(comment, "\n\n")
	return strings.Join(strings.Fields(first), " ")
}

// withoutName removes the beginning of a comment such as "Name is" or "Name means that". The reader has the name already.
func withoutName(comment, name string) string {
	if strings.HasPrefix(comment, name+" and ") {
		return comment
	}
	return regexp.MustCompile(`^`+name+` (is |are |has |means that )?`).ReplaceAllString(comment, "")
}

// sentence capitalizes a text, and ends it with a period.
func sentence(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".") + "."
}
