// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// The status, curfew doctor and the metrics name a problem by the same words. Doctor has a hint for each. The dashboard shows the status.
func TestProblemsAreNamedAlike(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Extra: "providers: [{name: corp, issuer: 'https://127.0.0.1:1', client_id: curfew}]"})
	here, lost := r.nodes[0], r.nodes[1]
	lost.Kill(t)
	problems := map[string]string{"cluster": "no response from " + lost.Name, "provider corp": "it hasn't been reached yet, so no one can sign in with it"}
	harness.Eventually(t, "the problems in the status", func() error {
		status := here.MustCurfew(t, "status").Stdout
		for about, text := range problems {
			if !strings.Contains(status, about+": "+text) {
				return fmt.Errorf("no problem with %s in:\n%s", about, status)
			}
		}
		return nil
	})
	var rows []struct{ Name, Detail, Hint string }
	kit.Check(t, json.Unmarshal([]byte(here.Curfew(t, "doctor", "-o", "json").Stdout), &rows))
	metrics, hints := here.Metrics(t), map[string]bool{}
	for about, text := range problems {
		found := false
		for _, row := range rows {
			if row.Name == about && row.Detail == text && row.Hint != "" && !hints[row.Hint] {
				found, hints[row.Hint] = true, true
			}
		}
		if !found {
			t.Errorf("doctor has no row with a hint of its own for %s: %+v", about, rows)
		}
		if !strings.Contains(metrics, fmt.Sprintf("curfew_problems{about=%q} 1", about)) {
			t.Errorf("no metric for %s", about)
		}
	}
}
