// SPDX-License-Identifier: Apache-2.0

package main

// grantMutants has the promises about access for a time.
var grantMutants = []mutant{
	{"grants: a second start revives those of a backup", "agent/parts_authz.go",
		"p.store.DeleteCutoffs(dropped)", "nil", []string{"./test/suites/grants", "-run", "RestoreVoids"}},
	{"grants: a revocation cancels statements at other services", "agent/kill/grant.go",
		"servicename.Plain(s.Service), v.Name)", "servicename.Plain(s.Service), v.Name) || isHolder",
		[]string{"./test/suites/grants", "-run", "Office/Statement"}},
	{"grants: the end does not reach the kernel", "agent/parts_authz.go",
		"a.p.terminator.SetDeadline(c, end)", "c.SetEnd(end)", []string{"./test/suites/grants", "-run", "KernelEnds"}},
	{"grants: a revocation by person leaves the extension", "agent/authz/grants/revoke.go",
		"found = held", "found = held[:1]", []string{"./agent/authz/grants", "-run", "RevokeByPerson"}},
	{"grants: an extension at another member is overlooked", "agent/kill/ask.go",
		"a.Held = x.stillHeld(q.Revoked)", "", []string{"./agent/kill", "-run", "HearsOfAnExtension"}},
	{"grants: a giver can give to himself", "agent/authz/grants/holder.go",
		"return belongsTo(&s, by.User)", "return false", []string{"./agent/authz/grants"}},
	{"grants: an address that nobody vouches for names a person", "agent/authz/grants/holder.go",
		"sameAddress(user.Verified().Email, req.Who)", "sameAddress(user.Email, req.Who)",
		[]string{"./test/suites/signin", "-run", "DoubtedAddress"}},
}
