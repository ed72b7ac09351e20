// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

var update = flag.Bool("update", false, "write the table in docs/reference/metrics.md")

// The table stands between these lines. The rest of the page is written by hand.
const (
	beforeTable = "<!-- generated from the code: metrics -->\n"
	afterTable  = "<!-- end -->\n"
)

func TestGeneratedReferenceIsCurrent(t *testing.T) {
	const path = "../../../docs/reference/metrics.md"
	have, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	head, rest, _ := strings.Cut(string(have), beforeTable)
	_, tail, found := strings.Cut(rest, afterTable)
	if !found {
		t.Fatalf("%s needs the lines %q and %q", path, beforeTable, afterTable)
	}
	want := head + beforeTable + "\n" + table(t) + "\n" + afterTable + tail

	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(have) != want {
		t.Error("docs/reference/metrics.md is out of date; run: go test ./agent/audit/metrics -run GeneratedReference -update")
	}
}

func TestAlertsNameOnlyMetricsThatExist(t *testing.T) {
	alerts, err := os.ReadFile("../../../packaging/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}

	all := table(t)
	for _, name := range regexp.MustCompile(`curfew_[a-z_]+`).FindAllString(string(alerts), -1) {
		if !strings.Contains(all, "| `"+strings.TrimSuffix(name, "_bucket")+"` |") {
			t.Errorf("packaging/alerts.yaml has %s, which does not exist", name)
		}
	}
}

// table describes the agent's own metrics as a scrape shows them. test/rules/compat reads its first three columns.
func table(t *testing.T) string {
	m := watching("v")
	touch(m)

	own := prometheus.NewRegistry()
	own.MustRegister(m.own...)
	families, err := own.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if len(families) != len(m.own) {
		t.Fatalf("only %d of %d metrics have a value: add the new one to touch or source", len(families), len(m.own))
	}

	text := "| Name | Type | Labels | Meaning |\n|---|---|---|---|\n"
	for _, f := range families {
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, "`"+l.GetName()+"`")
		}

		kind := strings.ToLower(f.GetType().String())
		text += fmt.Sprintf("| `%s` | %s | %s | %s |\n", f.GetName(), kind, strings.Join(labels, ", "), f.GetHelp())
	}
	return text
}
