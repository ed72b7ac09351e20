// SPDX-License-Identifier: Apache-2.0

package config

import (
	"encoding/json"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml/ast"
	validator "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

func packagedSchema(t *testing.T) *validator.Schema {
	t.Helper()
	schema, err := validator.NewCompiler().Compile(schemaFile)
	if err != nil {
		t.Fatal(err)
	}
	return schema
}

// asJSON returns the value of a YAML text, with the types that an editor sees.
func asJSON(t *testing.T, text string) any {
	t.Helper()
	d := newDocument("example", text)
	top := d.parse()
	if top == nil {
		t.Fatalf("%v\n%s", d.problems, text)
	}
	return valueOf(top)
}

func valueOf(n ast.Node) any {
	switch n := n.(type) {
	case ast.MapNode:
		section := map[string]any{}
		for it := n.MapRange(); it.Next(); {
			section[it.Key().GetToken().Value] = valueOf(it.Value())
		}
		return section
	case *ast.SequenceNode:
		list := []any{}
		for _, item := range n.Values {
			list = append(list, valueOf(item))
		}
		return list
	case ast.ScalarNode:
		return n.GetValue()
	}
	return nil
}

// firstLevel returns an excerpt from the middle of a file up to the line that leaves the section of its first line.
func firstLevel(block string) string {
	indent := block[:len(block)-len(strings.TrimLeft(block, " "))]
	lines := strings.Split(block, "\n")
	end := slices.IndexFunc(lines, func(line string) bool { return line != "" && !strings.HasPrefix(line, indent) })
	if end < 0 {
		return block
	}
	return strings.Join(lines[:end], "\n")
}

// resembles reports whether most keys of a section are keys of T, or misspelt ones.
func resembles[T any](value any) bool {
	section, _ := value.(map[string]any)
	known := 0
	for have := range section {
		isClose := func(key string) bool { return listing.Distance(have, key) <= 1 }
		if strings.HasPrefix(have, templatePrefix) || slices.ContainsFunc(keysOf(reflect.TypeFor[T]()), isClose) {
			known++
		}
	}
	return 2*known > len(section)
}

// configurationsIn returns the parts of an example that belong into curfew.yaml, each at its place there. The example
// can also be the file of another program, with a configuration under a key such as config.
func configurationsIn(example any) (found []any) {
	section, _ := example.(map[string]any)
	list, _ := example.([]any)
	switch {
	case section["join"] != nil: // the file of a connector
		return nil
	case resembles[Config](example):
		return []any{example}
	case resembles[Service](example), len(list) > 0 && resembles[Service](list[0]):
		return []any{map[string]any{"services": example}}
	}
	return embeddedIn(example)
}

func embeddedIn(value any) (found []any) {
	section, _ := value.(map[string]any)
	for key, inner := range section {
		if strings.HasSuffix(key, "config") && resembles[Config](inner) {
			found = append(found, inner)
		} else {
			found = append(found, embeddedIn(inner)...)
		}
	}

	list, _ := value.([]any)
	for _, inner := range list {
		found = append(found, embeddedIn(inner)...)
	}
	return found
}

func TestSchemaAcceptsTheManual(t *testing.T) {
	pages := []string{"../README.md"}
	err := fs.WalkDir(os.DirFS("../../docs"), ".", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") {
			pages = append(pages, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	schema := packagedSchema(t)
	checked := 0
	for _, page := range pages {
		for _, block := range blocks(t, page) {
			if strings.Contains(block, "apiVersion:") { // several documents for Kubernetes
				continue
			}

			found := configurationsIn(asJSON(t, firstLevel(block)))
			if len(found) == 0 {
				t.Logf("%s: not a configuration: %.40q", page, block)
			}
			for _, part := range found {
				checked++
				if err := schema.Validate(part); err != nil {
					t.Errorf("%s: %v\n%s", page, err, block)
				}
			}
		}
	}
	if checked < 40 {
		t.Errorf("only %d examples were found", checked)
	}
}

func TestSchemaAcceptsWhatTheDecoderDoes(t *testing.T) {
	example, err := os.ReadFile("../../packaging/example.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(string(example), SchemaComment+"\n") {
		t.Error("packaging/example.yaml does not name the schema")
	}

	texts := []string{string(example), inBraces("tls_min: 1.2, idle_timeout: 0, dial_timeout: 1.5 Seconds, local: OFF"),
		inBraces("connectors: {rack: 7, prod: true}"), minimal + "sessions: {reauthenticate: Kill, max: '+5'}"}
	for form := range maps.Values(forms) {
		texts = append(texts, form.text, form.clean)
	}

	schema := packagedSchema(t)
	for _, text := range texts {
		if err := schema.Validate(asJSON(t, text)); err != nil {
			t.Errorf("%v\n%s", err, text)
		}
	}

	var unmerged any
	if err := json.Unmarshal([]byte(`{"services": [{"<<": {"allow": true}, "name": "db"}]}`), &unmerged); err != nil {
		t.Fatal(err)
	}
	if err := schema.Validate(unmerged); err != nil {
		t.Error(err)
	}
}

func TestSchemaRefusesMistakes(t *testing.T) {
	schema := packagedSchema(t)
	for _, text := range []string{
		"sesions: {max: 1}", "sessions: {idle_timout: 1h}", "services: {alow: true}", "ExplicitName: a",
		"x-a: &a {alow: true}\nservices: [{<<: *a}]", "sessions: {x-a: 1}", "sessions: {max: 0}", "keep_alive: 30",
		inBraces("opa: {revalidate: {evry: 1m}}"), inBraces("protocol: postgress"), inBraces("local: maybe"),
		"admins: [{allow: [dba], roles: view}]", "admins: [{allow: true, roles: [veiw]}]",
	} {
		if schema.Validate(asJSON(t, text)) == nil {
			t.Errorf("the schema accepts %s", text)
		}
	}
}
