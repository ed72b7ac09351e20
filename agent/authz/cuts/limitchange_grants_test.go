// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestHoldersKeepTheirGrants(t *testing.T) {
	declare := func(longest time.Duration) *config.Config {
		return &config.Config{Grants: []config.Grant{{Name: "prod", Max: longest}}}
	}
	now := time.Now()
	held := []api.Grant{
		{ID: "a1", Name: "prod", User: session.Identity{Subject: "al\nice"}, Created: now, Until: now.Add(2 * time.Hour)},
		{ID: "b2", Name: "of-another-node", Created: now, Until: now.Add(time.Hour)},
	}

	for _, c := range []struct {
		name string
		next *config.Config
		want string
	}{
		{"removed", &config.Config{}, "prod was removed"},
		{"shorter than the grant", declare(time.Hour), "prod was shortened"},
		{"as long as the grant", declare(2 * time.Hour), ""},
		{"unchanged", declare(4 * time.Hour), ""},
	} {
		full, brief := ExplainGrants(declare(4*time.Hour), c.next, held)
		isOneLine := strings.Contains(full, c.want) && strings.HasSuffix(full, ": curfew revoke a1") &&
			!strings.Contains(full, "\n")
		if (c.want == "" && full+brief != "") || (c.want != "" && !isOneLine) {
			t.Errorf("%s: %q, %q", c.name, full, brief)
		}
	}

	full, brief := ExplainGrants(declare(4*time.Hour), &config.Config{}, slices.Repeat(held, 50))
	if strings.Count(full, "\n") != maxKept || !strings.HasSuffix(full, brief) || !strings.Contains(brief, "50 in total") {
		t.Errorf("with many holders: %q", full)
	}
}
