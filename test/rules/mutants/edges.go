// SPDX-License-Identifier: Apache-2.0

package main

// atTheEdges has the promises about what comes early, late or never: answers, bodies, revocations and reloads.
var atTheEdges = []mutant{
	{"edges: an early answer keeps its connection open", "proxy/web/server.go",
		"connOf(r.Request).closeIfUploading(r)", "", []string{"./proxy", "-run", "RefusalOfAnUpload"}},
	{"edges: a complete answer ends an accepted upload", "proxy/web/forward.go",
		"\tuser.upload.finish(w)\n", "", []string{"./proxy", "-run", "CompleteAcceptance"}},
	{"edges: an interrupted upload looks complete", "proxy/web/earlyanswer.go",
		"(u.failed.Load() || u.ended.Load())", "false", []string{"./proxy", "-run", "InterruptedUpload"}},
	{"edges: a missing content type is guessed", "proxy/web/forward.go",
		"\tuser.header[\"Content-Type\"] = nil\n", "", []string{"./proxy", "-run", "ContentTypeIsNever"}},
	{"edges: unfinished posts have no limit", "proxy/web/budget.go",
		"b.used[p]+size > personBudget", "false", []string{"./proxy", "-run", "UnfinishedPosts"}},
	{"edges: a tunnel ends with its command", "internal/client/run.go",
		"\tport.drain()\n", "\tstop()\n", []string{"./internal/client", "-run", "RunDeliversWhat"}},
	{"edges: a late body keeps the roles of its header", "agent/control/server/caller.go",
		"passes(c) && c.recheck != nil", "false", []string{"./agent/control/server", "-run", "AfterTheBody"}},
	{"edges: a wrong escape hides a sign-out", "agent/identity/trip.go",
		"err != nil || strings.Contains(plain,", "err == nil && strings.Contains(plain,",
		[]string{"./agent/identity", "-run", "WrongEscape"}},
	{"edges: a late revocation meets the next sign-in", "agent/identity/tokenstore/revoke.go",
		"signingIn[p] && now.Before(r.yieldsUntil)", "signingIn[p] && false",
		[]string{"./test/suites/signin", "-run", "LateRevocation"}},
	{"edges: the enforcer keeps the old drain_timeout", "agent/daemon/enforcer/watch.go",
		"cmp.Or(w.settings.DrainTimeout, w.cfg.DrainTimeout)", "w.cfg.DrainTimeout",
		inPackage("./agent/daemon/enforcer", "DrainTimeoutOfTheSettings")},
}
