// SPDX-License-Identifier: Apache-2.0

// Package reference generates the parts of the reference that come from the code: the OpenAPI file, and the tables of
// constants in api.md and audit.md. It's a test, so that its libraries stay out of the program.
package reference

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

var update = flag.Bool("update", false, "write the generated parts of docs/reference")

// generatedTable matches a table of constants. Its first line has pairs of a package and the prefix of their names.
var generatedTable = regexp.MustCompile(`(?s)(<!-- generated from the code: constants ([^>]*) -->\n).*?<!-- end -->`)

func TestReferenceTablesAreCurrent(t *testing.T) {
	w := newWriter(t)

	for _, page := range []string{"docs/reference/api.md", "docs/reference/audit.md"} {
		want := generatedTable.ReplaceAllStringFunc(kit.ReadFile(t, kit.Source(t, page)), func(old string) string {
			match := generatedTable.FindStringSubmatch(old)
			return match[1] + "\n" + constantTable(t, w, strings.Fields(match[2])) + "\n<!-- end -->"
		})
		checkCurrent(t, page, want)
	}
}

func constantTable(t *testing.T, w *writer, dirsAndPrefixes []string) string {
	text := "| Name | Meaning |\n|---|---|\n"
	for pair := range slices.Chunk(dirsAndPrefixes, 2) {
		for _, c := range constantsOf(t, pair[0]) {
			if !strings.HasPrefix(c.name, pair[1]) {
				continue
			}
			if c.comment == "" {
				t.Fatalf("%s: write a comment for %s", pair[0], c.name)
			}
			text += fmt.Sprintf("| `%s` | %s |\n", c.value, sentence(w.prose(withoutName(c.comment, c.name), nil)))
		}
	}
	return text
}

func checkCurrent(t *testing.T, page, want string) {
	path := kit.Source(t, page)
	if *update {
		kit.Check(t, os.WriteFile(path, []byte(want), 0o644))
	}
	if kit.ReadFile(t, path) != want {
		t.Errorf("%s is out of date; run: go test ./test/rules/reference -update", page)
	}
}
