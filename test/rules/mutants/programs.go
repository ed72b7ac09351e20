// SPDX-License-Identifier: Apache-2.0

package main

func inPrograms(test string) []string { return []string{"./test/suites/programs", "-run", test} }

// programMutants has the promises about bearer tokens and retries.
var programMutants = []mutant{
	{"programs: a sign-in token opens the API", "agent/identity/machine/bearer.go",
		`!i.cfg.Bearer || iss == ""`, `iss == ""`, inPrograms("OpensOnlyWhat")},
	{"programs: a bearer token signs in", "agent/identity/machine/machine.go",
		"isMeant && !i.cfg.Bearer", "isMeant", []string{"./agent/identity/machine", "-run", "BearerTokenSignsNobodyIn"}},
	{"programs: a lock doesn't stop a secret", "agent/identity/registry/ends.go",
		"return r.Table.CheckLocks(user)\n", "return nil\n", inPrograms("OnlyALockStops")},
	{"programs: a kill spares older tokens", "internal/session/admit.go",
		"return t.checkCutoffsLocked(&s)", "return nil", inPrograms("AKillRefusesOlder")},
	{"programs: a retry adds a lock", "agent/kill/repeatedlock.go",
		"return sameTarget && l.For", "return false && sameTarget && l.For", inPrograms("ReturnsTheFirstLock")},
	{"programs: all callers share one quota of locks", "internal/session/lockquota.go",
		"countByCreator(locks)[by] < MaxLocks", "len(locks) < MaxLocks", []string{"./agent/kill/revocation", "-run", "Quota"}},
	{"programs: a null selector is ignored", "agent/control/server/request.go",
		"len(blank) == 0 || isSpecific", "true", []string{"./agent/control/server", "-run", "BlankSelector"}},
	{"programs: a retry returns a lifted lock", "agent/kill/ask.go",
		"a.LiftedLock = q.ReusedLock", "a.LiftedLock = \"\"", []string{"./agent/kill", "-run", "AnotherNodeLifted"}},
	{"programs: wrong tokens hold every request slot", "agent/identity/machine/bearer.go",
		"a.paused.Add(1) <= maxPaused", "a.paused.Add(1) > 0", []string{"./agent/identity/machine", "-run", "DelayedAtOnce"}},
}
