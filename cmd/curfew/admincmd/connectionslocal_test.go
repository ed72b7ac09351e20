// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestKernelMapCleansLabelsAndShowsOrphans(t *testing.T) {
	now := time.Now()
	address := netip.MustParseAddrPort("[::1]:7000")
	m := api.KernelMap{
		Sessions: []api.KernelSession{{Subject: "eve\x1b[2J\n\tsession \u202e\xff", User: "eve@example.com\x1b",
			Deadline: now.Add(-time.Second)}},
		Orphans: []api.KernelSocket{{Leg: "upstream", Local: address, Remote: address, State: "no-session"}},
	}

	var out strings.Builder
	if err := printKernelMap(&out, m, now); err != nil {
		t.Fatal(err)
	}

	got := out.String()
	if strings.ContainsAny(got, "\x1b\u202e") || strings.Count(got, "\n") != 4 {
		t.Errorf("the label reaches the terminal: %q", got)
	}
	for _, want := range []string{"(signed in as eve@example.com", "(passed)",
		"have ended\n  upstream  local [::1]:7000", "1 session and 1 socket."} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in:\n%s", want, got)
		}
	}
}
