// SPDX-License-Identifier: Apache-2.0

package main

var (
	inControl    = []string{"./agent/control", "-run", "Role"}
	inRevocation = []string{"./agent/revocation"}
	inSCIM       = []string{"./agent/internal/scim"}
	inNextSignIn = []string{"./agent/identity", "-run", "AfterAnEnd|Extend|Lock"}
)

// afterTheEnd has the promises that an end lasts.
var afterTheEnd = []mutant{
	{"an end leaves no mark", "agent/session/lifecycle.go", "t.markLocked(e, e.ended)", "", inTable},
	{"the time of an authentication is not checked", "agent/identity/reauthenticate.go",
		"case at.Before(since):", "case false:", inNextSignIn},
	{"an answer without auth_time is always good", "agent/identity/reauthenticate.go",
		"(need.Timed || asked.IsZero()", "(asked.IsZero()", inNextSignIn},
	{"the provider's clock is not corrected", "agent/identity/reauthenticate.go",
		"return at.Add(behind + time.Second)", "return at", inNextSignIn},
	{"extend needs no authentication", "agent/identity/logins.go", "r.extends = l.extends(key, r)", "", inNextSignIn},
	{"a session from a partition evades a kill", "agent/session/reauthenticate.go",
		"return s.Authenticated != 0 &&", "return s.Authenticated < 0 &&", inTable},
	{"a mark from before a reboot wins", "agent/session/marks.go", "a.End.At.Compare(b.End.At), ", "", inTable},
	{"a cutoff from before a reboot wins", "agent/session/cutoff.go",
		"a.Learned != 0 && b.Learned != 0", "a.Learned < 0 && b.Learned < 0", inTable},
	{"an authentication during a lock counts", "agent/session/reauthenticate.go",
		"since = time.Unix(FreshFrom(end), 0)", "", inTable},
	{"an address must have the same letter case", "agent/session/names.go",
		"strings.EqualFold(name, i.Email)", "name == i.Email", inTable},
	{"a deactivation is no lock", "agent/internal/scim/lock.go",
		"all = errors.Join(all, p.raise(&locks[i]))", "_ = i", inSCIM},
	{"a deactivation needs no confirmation", "agent/internal/scim/user.go",
		"endErr, lockErr, confirmErr)", "endErr, lockErr)", inSCIM},
	{"a deactivation relies on a lifted lock", "agent/internal/scim/lock.go",
		"return slices.Contains(a.Lifted, l.ID)", "return false", inSCIM},
	{"a new user's name lets a deleted one in", "agent/internal/scim/user.go",
		"if o.Deleted && same {", "if _ = same; o.Deleted {", inSCIM},
	{"SCIM locks users of other issuers", "agent/internal/scim/lock.go",
		"locks[n].Issuer = name, p.Issuer", `locks[n].Issuer = name, ""`, inSCIM},
	{"joining any group ends sessions", "agent/internal/scim/membership.go",
		"|| !p.matters(ctx, namesOf(g))", "", inSCIM},
	{"a rename escapes a lock", "agent/session/lock.go", "t.pinLocked(w, i)", "", inTable},
	{"an unlock lifts all locks", "agent/session/lock.go",
		"if unlocks := t.cutoffs.byScope[unlockScope(r.id)];",
		`if unlocks := t.cutoffs.byScope[unlockScope("a")];`, inTable},
	{"a lock does not find a user who has signed out", "agent/revocation/lock.go",
		"k.resolveLock(l, locks)", "", inRevocation},
	{"a kill does not say who can come back", "agent/revocation/aftermath.go",
		"return api.ComeBackUnchecked", `return ""`, inRevocation},
	{"the role kill may end all sessions", "agent/control/act.go",
		`if (req.All || req.Where != "") &&`, "if req.All &&", inControl},
	{"a kill does not wait for stopped nodes", "agent/replication/kill.go",
		"\tfor _, p := range e.allPeers() {\n\t\tt.nodes[p.name]",
		"\tfor _, p := range slices.DeleteFunc(e.allPeers(), func(p *peer) bool { return p.currentState() == Left }) {\n\t\tt.nodes[p.name]",
		[]string{"./test/sim", "-run", "StopsAndRestores"}},
	{"a kill does not ask for members that this node does not know", "agent/cluster/confirm.go",
		"return known[p.ID] || !pki.IsID(p.ID)",
		"return p.ID != \"\" || !pki.IsID(p.ID)",
		[]string{"./agent/cluster", "-run", "MembersWithoutARecord"}},
	{"a node that was passed over serves without its majority", "agent/cluster/catchup.go",
		"more && (passable || !informed)",
		"more && (passable && false || !informed)",
		[]string{"./test/sim", "-run", "TestPass"}},
	{"a new node catches up with one that was passed over", "agent/cluster/catchup.go",
		"informed || k.Current",
		"informed || k.Witness",
		[]string{"./test/sim", "-run", "TestPass"}},
	{"an order passes a node over without a majority", "agent/cluster/promise.go",
		"return 2*count > len(r.Promise)",
		"return count > 0",
		[]string{"./test/sim", "-run", "TestPass"}},
	{"an order passes over a node that is back", "agent/cluster/promise.go",
		"seen[id][p.ID] == r.stamp",
		"seen[id] != nil",
		[]string{"./test/sim", "-run", "TestPass"}},
	{"a node with start_alone promises to catch up", "agent/cluster/promise.go",
		" || n.cfg.StartAlone",
		"",
		[]string{"./test/sim", "-run", "TestPass"}},
	{"a promise is not stored before it is published", "agent/cluster/promise.go",
		"return n.records.store(own)",
		"n.records.put(own)\n\treturn nil",
		[]string{"./test/sim", "-run", "TestPass"}},
	{"a restored backup is not noticed", "agent/store/mark.go",
		"if !noted && count >= s.mark.count {",
		"if !noted {",
		[]string{"./test/cluster", "-run", "RestoreRevives"}},
	{"a second process with a key is accepted", "gossip/mesh/duplicate.go",
		"if slices.Contains(b.refused, boot) {",
		"if slices.Contains(b.refused, boot) && boot == 0 {",
		[]string{"./gossip/mesh", "-run", "SecondProcess"}},
	{"a node that may have missed a kill obeys administrators", "agent/administrators.go",
		"if err := a.registry.Ready(); err != nil {",
		"if err := a.registry.Ready(); err != nil && r == nil {",
		[]string{"./test/cluster", "-run", "KilledAdministrator"}},
	{"connections take the last file descriptors", "agent/quota/descriptors.go",
		"uint64(fd) >= firstReserved(limit.Cur, use)",
		"uint64(fd) >= limit.Cur",
		[]string{"./test/cluster", "-run", "LimitOfDescriptors"}},
	{"start_alone counts for a node that has joined or was restored", "agent/cluster/copy.go",
		"running == 0) && !n.isBehind()",
		"running == 0)",
		[]string{"./test/cluster", "-run", "RestoredNodeCatchesUp"}},
}

// roleMutants returns a mutant for each route that changes something, and for those that show people. It needs no role.
func roleMutants() (list []mutant) {
	for handler, role := range map[string]string{
		"answer(s.create)}": "api.AdminSessions", "answer(s.kill)}": "api.AdminKill",
		"answer(s.lock)}": "api.AdminKill", "answer(s.unlock)}": "api.AdminKill",
		"answer(s.inCluster(s.changeCluster))}": "api.AdminCluster", "answer(s.inCluster(s.token))}": "api.AdminCluster",
		"answer(s.streams)}": "roleRoot", "answer(s.audit)}": "api.AdminView", "answer(s.sessions)}": "api.AdminView",
	} {
		list = append(list, mutant{"no role for " + handler[:len(handler)-1], "agent/control/routes.go",
			"{" + role + ", " + handler, `{"", ` + handler, inControl})
	}
	return list
}
