// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/internal/client"
)

func TestStatusSaysWhereTheRuleOfUpDiffers(t *testing.T) {
	person := []client.Access{{Name: "db", CountsPerson: true}}
	traffic := []client.Access{{Name: "db"}}
	desktop := client.Presence{Source: "GNOME"}
	remote := client.Presence{Problem: "this is a remote shell"}
	lost := client.Presence{Source: "X11", Problem: "no desktop was found"}

	for name, c := range map[string]struct {
		services []client.Access
		here     client.Presence
		up       *client.Up
		want     string // the end of the rule here, a semicolon, and the start of the rule at the ports
	}{
		"the same":          {person, desktop, &client.Up{Presence: &desktop}, "application is connected;"},
		"she came over ssh": {person, remote, &client.Up{Presence: &desktop}, "remote shell;keyboard and mouse"},
		"started over ssh":  {person, desktop, &client.Up{Presence: &remote}, "connected;traffic"},
		"a desktop is lost": {person, desktop, &client.Up{Presence: &lost}, "connected;keyboard and mouse input is no longer"},
		"no service asks":   {traffic, remote, &client.Up{Presence: &desktop}, "applications resets the idle timeout;"},
	} {
		rule := idleRuleOf(c.services, c.here, c.up)
		got := rule.String() + ";"
		if rule.Up != nil {
			got += rule.Up.String()
		}

		if !strings.Contains(got, c.want) || strings.HasSuffix(c.want, ";") != (rule.Up == nil) {
			t.Errorf("%s: %s", name, got)
		}
	}
}
