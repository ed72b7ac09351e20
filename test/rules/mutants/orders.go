// SPDX-License-Identifier: Apache-2.0

package main

var inRegistry = []string{"./agent/identity/registry"}

// orderMutants has the promises about whom an order means, and about its report.
var orderMutants = []mutant{
	{"orders: a name means its former owner too", "internal/session/resolve.go", "list = &others", "", inTable},
	{"orders: the cutoff of a name spares nobody", "internal/session/scope.go", " && !to.except.has(i)", "", inRevocation},
	{"orders: a deactivation locks the former owner of a name", "agent/kill/scim/lock.go",
		"locks[n].Spare(t.spared[name])", "", []string{"./agent/kill/scim"}},
	{"orders: a restart undoes a large order", "internal/session/store/record.go", "range listed {", "range listed[:0] {",
		[]string{"./internal/session/store"}},
	{"orders: no password is needed just after a large order", "internal/session/latemarks.go",
		"t.catchUpMarksLocked(t.personLocked(user.Issuer, user.Subject))", "", inTable},
	{"orders: an extension escapes a large order", "internal/session/end.go", "r.Revoked = &end", "", inTable},
	{"orders: the trail lacks the last ends of a large order", "agent/audit/manyends.go",
		"time.AfterFunc(groupWait, flush)", "", []string{"./agent/audit"}},
	{"orders: names go with their sessions", "internal/session/lifecycle.go", "t.noteNamesLocked(e, e.born)", "", inTable},
	{"orders: a session without names escapes", "internal/session/raise.go",
		"t.pinLocked(w, &endings[i].Session.Identity)", "_ = i", inTable},
	{"orders: an address widens to named sessions", "internal/session/raise.go", "person.sid = w.to.sid", "", inTable},
	{"orders: an extension escapes", "internal/session/shared.go",
		"t.compareEndsLocked(e, &merged.Identity, before.Revoked, r.Revoked)", "", inTable},
	{"orders: a second extension escapes", "internal/session/shared.go", "t.linkLocked(e)", "", inTable},
	{"orders: the report does not wait for other goroutines", "internal/session/orders.go",
		"for o.pending > 0 {", "for false {", inTable},
	{"orders: the report lacks the sessions of other nodes", "agent/kill/prove.go",
		"len(missed)+len(silent) == 0", "len(silent) == 0", inRevocation},
	{"orders: a lifted lock ends a later member", "internal/session/outliving.go",
		"return r.byClaim && ", "return false && ", inTable},
	{"orders: a machine comes back with an earlier token", "agent/identity/registry/registry.go",
		"r.isNewMachineToken(n) && ", "false && ", inRegistry},
	{"orders: an old cookie gains a second factor", "agent/identity/registry/registry.go",
		"if hasOtherFactors(&s.Identity, &first.Identity) {", "if false {", inRegistry},
}
