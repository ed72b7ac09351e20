// SPDX-License-Identifier: Apache-2.0

package main

func inPackage(path, test string) []string { return []string{path, "-run", test} }

// accountMutants has the promises that people get only their accounts, and that only root has an authority's key.
var accountMutants = []mutant{
	{"accounts: the proxy process gets the authority", "agent/config/files.go",
		"if content != contentAuthority {", `if content != "" {`, inPackage("./test/suites/hostileproxy", "KeyStays")},
	{"accounts: the signer takes any name", "agent/accounts/signer/server.go",
		"if !slices.Contains(configured, name) {", `if slices.Contains(configured, "") {`,
		inPackage("./test/suites/hostileproxy", "SignerGives")},
	{"accounts: the signer serves any process", "agent/accounts/signer/server.go",
		"if !rundir.IsChild(conn) {", "if !rundir.IsChild(conn) && false {",
		inPackage("./test/suites/hostileproxy", "SignerGives")},
	{"accounts: the signer has no rate", "agent/accounts/signer/server.go",
		"rate.NewLimiter(requestsPerSecond,", "rate.NewLimiter(rate.Inf,", inPackage("./agent/accounts/signer", "Rate")},
	{"accounts: the proxy process can use the budget of signatures", "agent/audit/trail/server.go",
		">= classSignature:", ">= classes:", inPackage("./test/suites/hostileproxy", "SignerGives")},
	{"accounts: a connection outlives its account", "agent/authz/forecast.go",
		"err := checkHeld(held, allowed)", "var err error",
		inPackage("./agent/authz", "LostAccount")},
	{"accounts: a lost tracker passes COM_CHANGE_USER", "proxy/protocol/mysql/tracker.go",
		"if t.lost && t.hasAccount() {", "if false {", inPackage("./proxy/protocol/mysql", "ChangeOfUser")},
	{"accounts: RESET reaches Redis", "proxy/protocol/redis/guard.go",
		`!is("hello") && !is("reset") &&`, `!is("hello") &&`, inPackage("./proxy/protocol/redis", "NobodyLeaves")},
}
