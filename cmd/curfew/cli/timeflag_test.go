// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"
	"time"
)

func TestSince(t *testing.T) {
	now := time.Date(2026, 12, 10, 15, 30, 0, 0, time.FixedZone("", 3600))
	for clean, forms := range map[string][]string{
		"2026-12-01T10:00:00+01:00": {"2026-12-01 10:00", "2026-12-01T10:00", "2026-12-01 10:00:00", "2026/12/1  10:00",
			"2026-12-01T09:00:00Z", "2026-12-01 09:00 UTC", "2026-12-01 04:00:00 -0500"},
		"2026-12-09T00:00:00+01:00": {"yesterday", "Yesterday", "2026-12-09"},
		"2026-12-09T08:00:00+01:00": {"yesterday 8:00"},
		"2026-12-10T00:00:00+01:00": {"today"},
		"2026-12-11T00:00:00+01:00": {"tomorrow"},
		"2026-12-11T09:00:00+01:00": {"Tomorrow 9:00"},
		"2026-12-03T15:30:00+01:00": {"1w", "7d", "-7d", "168h", "1 week ago", "6d24h"},
		"2026-12-10T14:30:00+01:00": {"1h", "-1h", "1h ago", "60 minutes", "14:30"},
		"2026-12-10T15:30:00+01:00": {"now", "0"},
	} {
		for _, form := range append(forms, clean) {
			if got, err := Since(form, now); err != nil || got.In(now.Location()).Format(time.RFC3339) != clean {
				t.Errorf("%q: %v, %v; want %s", form, got, err, clean)
			}
		}
	}
	for _, form := range []string{"", "7", "1M", "01/02/2026", "1.2.2026", "2026-02-30", "2026-03-01-10:00", "99999w"} {
		if got, err := Since(form, now); err == nil || !strings.Contains(err.Error(), "year first") {
			t.Errorf("%q: %v, %v", form, got, err)
		}
	}
}
