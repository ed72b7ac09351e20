// SPDX-License-Identifier: Apache-2.0

package main

// removedProviderMutants end a session only in the table. Each suite must notice that its quiet connection stays.
var removedProviderMutants = []mutant{
	withoutTerminator("suites/signin", "TestProviderIsReloaded"),
	withoutTerminator("suites/saml", "TestSAMLSession/reload"),
	withoutTerminator("oracles/explain", "TestRemovedProvider"),
}

func withoutTerminator(suite, test string) mutant {
	return mutant{"a removed provider's connections stay, in " + suite, "agent/parts_session.go",
		"p.terminator.End(e)", "", []string{"./test/" + suite, "-run", test}}
}
