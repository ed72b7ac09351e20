// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// lists has what programs can rely on, by the name of its file in testdata.
type lists map[string][]string

func (l lists) add(name string, words ...string) { l[name] = append(l[name], strings.Join(words, " ")) }

func listPath(name string) string { return filepath.Join("testdata", name+".txt") }

func stored(t *testing.T, name string) []string {
	return strings.FieldsFunc(string(kit.Must(os.ReadFile(listPath(name)))(t)), func(r rune) bool { return r == '\n' })
}

// without returns the entries of a that b lacks. An entry that a has twice must be in b twice.
func without(a, b []string) (rest []string) {
	count := map[string]int{}
	for _, entry := range b {
		count[entry]++
	}
	for _, entry := range a {
		if count[entry]--; count[entry] < 0 {
			rest = append(rest, entry)
		}
	}
	return rest
}

var listNames = []string{
	"commands", "exit-codes", "fields", "go-names", "handover", "keys", "literals", "metrics", "routes",
}

func listsOf(t *testing.T, source, program string) lists {
	l := lists{"commands": commandsOf(t, program, stored(t, "commands"))}
	l.addSource(t, source)
	l.addMetrics(t, source)
	return l
}

// addMetrics reads the reference page. A test of agent/audit/metrics holds that page against the code.
func (l lists) addMetrics(t *testing.T, source string) {
	page := kit.Must(os.ReadFile(filepath.Join(source, "docs/reference/metrics.md")))(t)
	for line := range strings.Lines(strings.NewReplacer("`", "", " ", "").Replace(string(page))) {
		if cells := strings.Split(line, "|"); strings.HasPrefix(line, "|curfew_") {
			l.add("metrics", cells[1], cells[2])
			for label := range strings.FieldsSeq(strings.ReplaceAll(cells[3], ",", " ")) {
				l.add("metrics", cells[1], "label", label)
			}
		}
	}
}

// Main counts as released, so the lists have all that any commit had. This test needs no git history.
func TestListsOnlyGrow(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	kit.WatchProduct(t)
	now := listsOf(t, tree, harness.Binary(t))
	for _, name := range listNames {
		released := stored(t, name)
		gone := without(released, now[name])
		for _, entry := range gone {
			t.Errorf("%s: %q is gone, but programs may rely on it: see test/rules/compat/README.md", name, entry)
		}
		added := without(now[name], released)
		if *update {
			all := slices.Sorted(slices.Values(append(released, added...)))
			kit.Check(t, os.WriteFile(listPath(name), []byte(strings.Join(all, "\n")+"\n"), 0o644))
		} else if len(added) > 0 && len(gone) == 0 {
			t.Errorf("%s: %q will stay for good; if that is meant, run: go test ./test/rules/compat -run Lists -update", name, added)
		}
	}
}
