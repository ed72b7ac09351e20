// SPDX-License-Identifier: Apache-2.0

package main

const barScript = "agent/identity/bar.js"

var (
	inBarCookie      = []string{"./test/suites/web", "-run", "TestCookieOfTheBar"}
	inWatchedUploads = []string{"./proxy", "-run", "UploadsOfAWatchedBrowser"}
	inScriptMeter    = []string{"./proxy/web", "-run", "OfAScript"}
	inDrift          = []string{"./agent/gateway/fleet", "-run", "Drift"}
)

// barMutants has the promises about activity on pages with the warning bar, and about the keys that turn it on.
var barMutants = []mutant{
	{"bar: the cookie lapses in an outage", barScript, ">= 5000) renewCookie()", ">= 5000) void 0", inBarCookie},
	{"bar: a websocket that returns first is activity", "agent/identity/input.js",
		"beforeWebSocket();\n        return Reflect", "return Reflect", inBarCookie},
	{"bar: a frozen tab wakes without the cookie", barScript, `"resume", renewCookie`, `"resume", null`, inBarCookie},
	{"bar: the cookie stays despite a policy", barScript, "obstacle ||= metaObstacle();", "", inBarCookie},
	{"bar: the cookie stays despite wrong answers", barScript, "reported = false; // a wrong", "// a wrong", inBarCookie},
	{"bar: the cookie stays without any report", barScript, "let reported = false", "let reported = true", inBarCookie},
	{"bar: the cookie lapses behind a balancer", barScript, "answer.status >= 500", "false", inBarCookie},

	{"bar: an upload of a script is no activity", "proxy/web/activity.go",
		"n > 0 && m.uploads.add(n)", "false", inWatchedUploads},
	{"bar: the chunks of an upload do not add up", "proxy/web/activity.go",
		"m.uploads = &c.uploads", "m.uploads = new(transfer)", inWatchedUploads},
	{"bar: a download of a script is no activity", "proxy/web/activity.go",
		"return m.downloadByScript()", "return func(int) {}", inScriptMeter},
	{"bar: a poll with a large answer is activity", "proxy/web/activity.go",
		"time.Since(began) >= session.BulkPeriod", "time.Since(began) >= 0", inScriptMeter},

	{"bar: replicas that differ in idle_counts are no drift", "agent/gateway/fleet/hashes.go",
		"if s.IdleCounts != config.IdleCountsPerson {", "if false {", inDrift},
	{"bar: a host that opts out is a drift", "agent/gateway/fleet/hashes.go", "if !signsIn(c) &&", "if false &&", inDrift},
}
