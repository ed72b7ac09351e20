// SPDX-License-Identifier: Apache-2.0

package main

// grantMutants has the promises about access for a time.
var grantMutants = []mutant{
	{"grants: a second start revives those of a backup", "agent/grants.go",
		"p.store.DeleteCutoffs(dropped)", "nil", []string{"./test/grants", "-run", "RestoreVoids"}},
	{"grants: a revocation cancels statements at other services", "agent/internal/order/grant.go",
		"servicename.Plain(s.Service), v.Name)", "servicename.Plain(s.Service), v.Name) || isHolder",
		[]string{"./test/grants", "-run", "Office/Statement"}},
	{"grants: the end does not reach the kernel", "agent/grants.go",
		"p.terminator.SetDeadline(c, end)", "c.SetEnd(end)", []string{"./test/grants", "-run", "KernelEnds"}},
	{"grants: a revocation by person leaves the extension", "agent/internal/access/grants/revoke.go",
		"found = held", "found = held[:1]", []string{"./agent/internal/access/grants", "-run", "RevokeByPerson"}},
	{"grants: an extension at another member is overlooked", "agent/internal/order/ask.go",
		"a.Held = x.stillHeld(q.Revoked)", "", []string{"./agent/internal/order", "-run", "HearsOfAnExtension"}},
	{"grants: a giver can give to himself", "agent/internal/access/grants/holder.go",
		"return belongsTo(&s, by.User)", "return false", []string{"./agent/internal/access/grants"}},
	{"grants: an address that nobody vouches for names a person", "agent/internal/access/grants/holder.go",
		"sameAddress(user.Verified().Email, req.Who)", "sameAddress(user.Email, req.Who)",
		[]string{"./test/signin", "-run", "DoubtedAddress"}},
}
