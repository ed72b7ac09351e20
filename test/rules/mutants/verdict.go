// SPDX-License-Identifier: Apache-2.0

package main

// ignoresStatements is one change that the test of each view must notice, because no view judges for itself.
func ignoresStatements(view string, test ...string) mutant {
	return mutant{"verdict: statements are ignored, as seen by " + view, "agent/api/verdict.go",
		"if node.StatementsMayRun > 0 {", "if false {", test}
}

const statementColumn = "TestEachOrderWithEachProblem/statement-may-run/"

var verdicts = []mutant{
	ignoresStatements("the command", "./test/suites/verdict", "-run", statementColumn+"kill"),
	ignoresStatements("a webhook", "./test/suites/verdict", "-run", statementColumn+"webhook"),
	ignoresStatements("SCIM", "./test/suites/verdict", "-run", statementColumn+"scim"),
	ignoresStatements("logout", "./test/suites/verdict", "-run", statementColumn+"logout"),
	ignoresStatements("top", "./cmd/curfew/top", "-run", "TestKillWarnsOfStatements"),
	ignoresStatements("the dashboard", "./test/suites/dashboard", "-run", "TestAdministrators"),

	{"verdict: a request that matches nobody succeeds", "agent/api/verdict.go",
		"res.Unmatched && !hasFailure", "false", []string{"./agent/kill/revocation", "-run", "MatchesNobody"}},
	{"verdict: a repeated kill forgets the statements on other nodes", "agent/kill/ask.go",
		"res.Nodes[i].StatementsMayRun = a.MayRun", "", []string{"./test/suites/verdict", "-run", "TestAStatementBelongs"}},
}
