// SPDX-License-Identifier: Apache-2.0

package house

import (
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

// documented says which names of the source code each reference page must have.
var documented = []struct {
	what, source string // source is a file or a directory
	find         string // an expression whose group is the name
	page, want   string // want is an expression in which NAME stands for the name
}{
	{"route", "agent", `"((?:GET|POST|PUT|PATCH|DELETE) /\w[^"]*)"`, "api.md", "`NAME`"},
	{"path", "agent", `\b[pP]ath[A-Z]\w* += (?:path\w+ \+ )?"([^"]+)"`, "api.md", "`[^`\n]*NAME"},
	{"SCIM route", "agent/internal/scim", `" \+ base \+ "([^"]+)"`, "api.md", "/NAME`"},
	{"field", "agent/api", `json:"(\w+)`, "api.md audit.md explain.md drill.md", "`NAME`"},
	{"error or event", "agent/api", `\t(?:Code|Event)\w+ += "([^"]+)"`, "api.md", "`NAME`"},
	{"action", "agent/api", `\tAudit\w+ += "([^"]+)"`, "audit.md", "\n\\| `NAME` \\|"},
	{"reason", "agent/session", ` Reason = "([^"]+)"`, "audit.md", "`NAME`"},
	{"reason", "proxy", ` session\.Reason = "([^"]+)"`, "audit.md", "`NAME`"},
	{"TLV", "proxy", `\btlv\w+ += (0x\w+)`, "proxy-header.md", "\n\\| `NAME` \\|"},
}

func TestReferencePagesAreComplete(t *testing.T) {
	for _, d := range documented {
		var text string
		for page := range strings.FieldsSeq(d.page) {
			text += readAll(t, "docs/reference/"+page, ".md")
		}
		names := regexp.MustCompile(d.find).FindAllStringSubmatch(readAll(t, d.source, ".go"), -1)
		if len(names) == 0 {
			t.Errorf("no %s found in %s: correct this test", d.what, d.source)
		}
		for _, name := range names {
			if !regexp.MustCompile(strings.Replace(d.want, "NAME", regexp.QuoteMeta(name[1]), 1)).MatchString(text) {
				t.Errorf("add the %s %q to docs/reference/%s", d.what, name[1], d.page)
			}
		}
	}
}

func TestAuditPageHasEveryField(t *testing.T) {
	page := readAll(t, "docs/reference/audit.md", ".md")
	for _, record := range []any{api.AuditRecord{}, api.AuditedKill{}, api.AuditedSession{}} {
		for _, f := range reflect.VisibleFields(reflect.TypeOf(record)) {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); !strings.Contains(page, "`"+name+"`") {
				t.Errorf("add the field %q to docs/reference/audit.md", name)
			}
		}
	}
}

// readAll joins the files with an extension at or below a path of the repository, except tests.
func readAll(t *testing.T, root, extension string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(filepath.Join("../..", root), func(path string, _ fs.DirEntry, err error) error {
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
