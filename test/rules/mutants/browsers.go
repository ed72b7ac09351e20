// SPDX-License-Identifier: Apache-2.0

package main

var inBrowser = []string{"./agent/identity", "-run", "Browser|Cookie|Tab|Code|Renewal|SignOut|Activity|API"}

// browserMutants has the promises about the session of a browser.
var browserMutants = []mutant{
	{"an application's cookie opens other hosts", "agent/identity/cookie_session.go",
		`"curfew application cookie " + host`, `"curfew application cookie " + host[:0]`, inBrowser},
	{"a cookie outlives its session's deadline after a renewal", "agent/identity/registry/registry.go",
		"r.Clock.Boot() >= until", "until < 0", inBrowser},
	{"the cookie of an ended session opens the next one", "agent/identity/web.go",
		"err != nil || s.Ended == nil {", "err != nil || s.ID.IsZero() {", inBrowser},
	{"an application's code works in any browser", "agent/identity/handoff.go",
		" && isBound(r, given.binding):", ":", inBrowser},
	{"an application's code goes to any port", "agent/identity/trip.go",
		`strconv.Itoa(int(p)) == cmp.Or(port, "443")`, `cmp.Or(port, "443") != ""`, inBrowser},
	{"a late tab extends a session without a password", "agent/identity/browsersession.go",
		"lg.keepDeadline(&old)", "", inBrowser},
	{"polling for the status is activity", "agent/identity/status.go",
		` && r.URL.Query().Has("active")`, "", inBrowser},
	{"a kill misses the users of a web application", "internal/session/selector.go",
		"e.hasUsed(s.Service)", "false", inTable},
}
