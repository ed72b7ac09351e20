// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the generated parts of docs/reference/api.md and audit.md, and the chart")

// generatedPart matches a part of a page that comes from the code. The rest of the page is written by hand. The first
// line says what the part has: see generator.part.
var generatedPart = regexp.MustCompile(`(?s)<!-- generated from the code: ([^>]*) -->\n.*?<!-- end -->`)

func TestGeneratedReferenceIsCurrent(t *testing.T) {
	g := newGenerator(t)

	for _, page := range []string{"audit.md", "api.md"} { // the last one gets the objects that the first links to
		path := "../../../docs/reference/" + page
		have := read(t, path)

		g.page = page
		want := generatedPart.ReplaceAllStringFunc(have, func(old string) string {
			what := generatedPart.FindStringSubmatch(old)[1]
			return fmt.Sprintf("<!-- generated from the code: %s -->\n\n%s\n<!-- end -->", what, g.part(what))
		})

		if *update {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		} else if have != want {
			t.Errorf("docs/reference/%s is out of date; run: go test ./test/rules/conventions -run GeneratedReference -update", page)
		}
	}
}

// generator writes the parts of the reference that come from declarations and their comments.
type generator struct {
	t    *testing.T
	page string // that is being written

	structs   map[string]structType // that can appear in JSON
	constants []constant            // that comments can name
	linked    map[string]bool       // the structs that the pages have referred to
}

func newGenerator(t *testing.T) *generator {
	api := parsePackage(t, "agent/api")
	session := parsePackage(t, "internal/session")

	for _, name := range []string{"Identity", "End", "Socket", "Tuple"} {
		api.structs[name] = session.structs[name]
	}
	return &generator{t: t, structs: api.structs, constants: api.constants, linked: map[string]bool{}}
}

// part returns the text for one of these:
//
//	routes DIR               the route tables of a package
//	constants DIR PREFIX...  the constants whose names have a prefix; the pair can be repeated
//	objects NAME...          structs that the page's own text refers to, and those that it has linked to
func (g *generator) part(what string) string {
	words := strings.Fields(what)
	switch words[0] {
	case "routes":
		return g.routeTable(words[1])
	case "constants":
		return g.constantTable(words[1:])
	case "objects":
		return g.objects(words[1:])
	}

	g.t.Fatalf("%s: cannot generate %q", g.page, what)
	return ""
}

func (g *generator) routeTable(dir string) string {
	routes := parsePackage(g.t, dir).routes
	slices.SortStableFunc(routes, func(a, b route) int {
		return strings.Compare(strings.Fields(a.pattern)[1], strings.Fields(b.pattern)[1])
	})

	text := "| Route | Role | What it does |\n|---|---|---|\n"
	for _, r := range routes {
		if r.comment == "" {
			g.t.Errorf("%s: write a comment above the route %q", dir, r.pattern)
		}

		role := code(g.value(r.role))
		switch r.role {
		case "":
			role = "none"
		case "roleRoot":
			role = "only root"
		}
		text += row(code(r.pattern), role, g.prose(r.comment, ""))
	}
	return text
}

func (g *generator) constantTable(dirsAndPrefixes []string) string {
	text := "| Name | Meaning |\n|---|---|\n"
	for pair := range slices.Chunk(dirsAndPrefixes, 2) {
		dir, prefix := pair[0], pair[1]
		for _, c := range parsePackage(g.t, dir).constants {
			if !strings.HasPrefix(c.name, prefix) {
				continue
			}
			if c.comment == "" {
				g.t.Errorf("%s: write a comment for %s", dir, c.name)
			}
			text += row(code(c.value), sentence(g.prose(withoutName(c.comment, c.name), "")))
		}
	}
	return text
}

// objects describes the linked structs that belong on this page, in the order of the alphabet.
func (g *generator) objects(names []string) string {
	for _, name := range names {
		g.linked[name] = true
	}

	sections := map[string]string{}
	for grown := true; grown; { // a section can link to further structs
		grown = false
		for _, name := range slices.Sorted(maps.Keys(g.linked)) {
			if pageOf(name) == g.page && sections[name] == "" {
				sections[name] = g.object(name)
				grown = true
			}
		}
	}

	var sorted []string
	for _, name := range slices.Sorted(maps.Keys(sections)) {
		sorted = append(sorted, sections[name])
	}
	return strings.Join(sorted, "\n")
}

// pageOf returns the page that describes a struct.
func pageOf(name string) string {
	if name == "AuditRecord" || name == "SearchNotice" || strings.HasPrefix(name, "Audited") {
		return "audit.md"
	}
	return "api.md"
}

// link returns a link to the section of a struct, and notes that this section is needed.
func (g *generator) link(name string) string {
	g.linked[name] = true

	page := pageOf(name)
	if page == g.page {
		page = ""
	}
	return fmt.Sprintf("[%s](%s#%s)", name, page, strings.ToLower(name))
}

// value returns the value of a constant, or "" if there is none with that name.
func (g *generator) value(name string) string {
	for _, c := range g.constants {
		if c.name == name {
			return c.value
		}
	}
	return ""
}

// withoutName removes the beginning of a comment such as "Name is" or "Name means that". The page has the name already.
func withoutName(comment, name string) string {
	return regexp.MustCompile(`^`+name+` (is |are |has |means that )?`).ReplaceAllString(comment, "")
}

// sentence lets a text begin with a capital letter, and end with a full stop.
func sentence(text string) string {
	return strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".") + "."
}

func code(text string) string { return "`" + text + "`" }

func row(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }
