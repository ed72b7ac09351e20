// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
)

// maxKept is how many grants get a line of their own.
const maxKept = 3

// ExplainGrants names the grants in force that a new configuration would not give, because it removes or shortens them.
// Their holders keep them. Brief is one short line. Both are "" if there are none.
func ExplainGrants(old, now *config.Config, inForce []api.Grant) (full, brief string) {
	was := longestOf(old)
	is := longestOf(now)

	var lines []string
	for _, g := range inForce {
		isAffected := is[g.Name] < was[g.Name] && is[g.Name] < g.Until.Sub(g.Created)
		if !isAffected {
			continue
		}

		change := "shortened"
		if is[g.Name] == 0 {
			change = "removed"
		}
		lines = append(lines, fmt.Sprintf("grants: %s was %s, but its holder %.80q keeps it until %s; to revoke it: %s",
			g.Name, change, cmp.Or(g.User.Verified().Email, g.User.Subject), g.Until.Format(time.RFC3339),
			api.RevokeRequest{ID: g.ID}.Command()))
	}
	if len(lines) == 0 {
		return "", ""
	}

	brief = fmt.Sprintf("grants: holders keep grants that were removed or shortened (%d in total); list them with: "+
		"curfew grants; revoke each one with: curfew revoke ID", len(lines))
	if len(lines) > maxKept {
		lines = append(lines[:maxKept], brief)
	}
	return strings.Join(lines, "\n"), brief
}

// longestOf returns the max of each grant, by name.
func longestOf(c *config.Config) map[string]time.Duration {
	longest := map[string]time.Duration{}
	for _, g := range c.Grants {
		longest[g.Name] = g.Max
	}
	return longest
}
