// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"fmt"

	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// idleRule says what keeps the user's session from ending as idle, for programs that start where status runs.
type idleRule struct {
	Counts string `json:"counts"` // person or traffic
	client.Presence
	// Except has the services at which the person does not count, although Counts is person.
	Except []string `json:"except,omitempty"`
	// Up is the rule at the ports of curfew up, if the other thing counts there, or if it has lost its desktop.
	Up *idleRule `json:"up,omitempty"`

	hasWeb bool // there is a web application
}

// Values of idleRule.Counts.
const (
	countsPerson  = "person"
	countsTraffic = "traffic"
)

const restartUp = "restart it: curfew down, then curfew up"

// idleRuleOf returns the rule for the user's services. Up is nil if none runs.
func idleRuleOf(services []client.Access, here client.Presence, up *client.Up) *idleRule {
	rule := idleRuleWith(services, here)
	if up == nil || up.Presence == nil {
		return rule
	}

	if atPorts := idleRuleWith(services, *up.Presence); atPorts.Counts != rule.Counts || atPorts.hasLostDesktop() {
		rule.Up = atPorts
	}
	return rule
}

func idleRuleWith(services []client.Access, presence client.Presence) *idleRule {
	rule := &idleRule{Counts: countsPerson, Presence: presence}
	for _, s := range services {
		rule.hasWeb = rule.hasWeb || s.Host != ""
		if !s.CountsPerson {
			rule.Except = append(rule.Except, s.Name)
		}
	}

	switch {
	case len(rule.Except) == len(services): // it does not matter what this computer can tell
		return &idleRule{Counts: countsTraffic}
	case presence.Source == "":
		return &idleRule{Counts: countsTraffic, Presence: presence}
	}
	return rule
}

// hasLostDesktop reports whether the person counts, although her desktop no longer answers.
func (r *idleRule) hasLostDesktop() bool { return r.Counts == countsPerson && r.Problem != "" }

// String returns a clause for the user.
func (r *idleRule) String() string {
	if r.hasLostDesktop() { // only a process that runs for long can lose it
		return "keyboard and mouse input is no longer detected because " + r.Problem + "; " + restartUp
	}
	if r.Counts == countsTraffic {
		clause := "traffic from your applications resets the idle timeout"
		if r.Problem != "" {
			clause += " because " + r.Problem
		}
		return clause
	}

	clause := "keyboard and mouse input (" + r.Source + ") resets the idle timeout while an application is connected"
	if len(r.Except) > 0 {
		clause += ", except for " + listing.FirstFew(r.Except, ", ")
	}
	if r.hasWeb {
		clause += "; browsers have their own rule"
	}
	return clause
}

func (a *app) printIdleRule(rule *idleRule) {
	if rule == nil {
		return
	}

	fmt.Fprintln(a.Out, display.Clean(rule.String()))
	if rule.Up != nil {
		fmt.Fprintf(a.Out, "on the ports of curfew up, %s\n", display.Clean(rule.Up.String()))
	}
}
