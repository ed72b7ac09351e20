// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// documented says which names of the source code the written parts of a page must have.
var documented = []struct {
	what, source string // source is a file or a directory
	find         string // an expression whose group is the name
	pages, want  string // one of the pages must match want, which is an expression in which NAME stands for the name
}{
	{"path", "agent", `\b[pP]ath[A-Z]\w* += (?:path\w+ \+ )?"([^"]+)"`, "reference/api.md reference/openapi.json", "[`\"][^`\"\n]*NAME"},
	{"SCIM route", "agent/kill/scim", `" \+ base \+ "([^"]+)"`, "reference/api.md", "/NAME`"},
	{"TLV", "proxy", `\btlv\w+ += (0x\w+)`, "reference/protocols.md", "\n\\| `NAME` \\|"},
}

func TestReferencePagesAreComplete(t *testing.T) {
	for _, d := range documented {
		var text string
		for page := range strings.FieldsSeq(d.pages) {
			text += readAll(t, "docs/"+page, filepath.Ext(page))
		}
		names := regexp.MustCompile(d.find).FindAllStringSubmatch(readAll(t, d.source, ".go"), -1)
		if len(names) == 0 {
			t.Errorf("no %s found in %s: correct this test", d.what, d.source)
		}
		for _, name := range names {
			if !regexp.MustCompile(strings.Replace(d.want, "NAME", regexp.QuoteMeta(name[1]), 1)).MatchString(text) {
				t.Errorf("add the %s %q to docs/%s", d.what, name[1], d.pages)
			}
		}
	}
}

// readAll joins the files with an extension at or below a path of the repository, except tests.
func readAll(t *testing.T, root, extension string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(filepath.Join("../../..", root), func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != extension || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		all.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}
