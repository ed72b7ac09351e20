// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"slices"
	"strings"
	"testing"
)

// A set of packages is a list of patterns as for the go command, in which "/..." adds the packages below.
type set []string

func (s set) has(name string) bool {
	return slices.ContainsFunc(s, func(pattern string) bool {
		dir, isTree := strings.CutSuffix(pattern, "...")
		return name == pattern || (isTree && strings.HasPrefix(name+"/", dir))
	})
}

// A rule forbids direct imports within this module.
type rule struct {
	reason       string
	packages     set
	exempt       set // of packages
	mayNotImport set
	mayImport    set // all the same
}

// floors lists the subjects from the ground up. A package imports only from its own floor and from lower ones.
var floors = set{
	"internal/util/...", "internal/service/...", "internal/session/...", "agent/api", "internal/net/...",
	"internal/trust/...", "internal/tunnel/...", "internal/report/...", "internal/statements",
	"internal/client/...", "internal/connector", "internal/demo/...",

	"gossip/...", "bpf/...", "proxy/...",

	"agent/host/...", "agent/config/...", "agent/cluster/...", "agent/accounts/...", "agent/authz/...",
	"agent/kill/...", "agent/identity/...", "agent/gateway/...", "agent/audit/...", "agent/control/...",
	"agent/daemon/...", "agent/health/...", "agent",

	"cmd/...",
}

// floorOf returns the floor of a package. Tests, and folders that floors lacks, are above all others.
func floorOf(name string) int {
	for floor, pattern := range floors {
		if (set{pattern}).has(name) {
			return floor
		}
	}
	return len(floors)
}

var rules = []rule{{
	reason:       "the relay knows neither the kernel's enforcement nor the cluster: the agent connects them",
	packages:     set{"proxy/..."},
	mayNotImport: set{"bpf/...", "gossip/..."},
}, {
	reason:       "only commands use the client, the connector and the demo",
	packages:     set{"agent/...", "bpf/...", "gossip/...", "proxy/..."},
	mayNotImport: set{"internal/client/...", "internal/connector", "internal/demo/..."},
}, {
	reason:       "parts know no Node: ask the members through agent/cluster/fanout and agent/cluster/roster",
	packages:     set{"..."},
	exempt:       set{"agent", "agent/gateway/catalog", "agent/gateway/fleet", "agent/gateway/certificates", "agent/health"},
	mayNotImport: set{"agent/cluster"},
}, {
	reason:       "protocols work on bytes, and know no session",
	packages:     set{"proxy/protocol/...", "gossip/...", "internal/trust/pki"},
	mayNotImport: set{"internal/session", "agent/api", "proxy", "bpf/..."},
}, {
	reason:       "the table of sessions knows no disk",
	packages:     set{"internal/session"},
	mayNotImport: set{"internal/session/store"},
}, {
	reason: "code that runs as root may not import code that faces strangers",
	packages: set{"agent/daemon/privileged", "agent/daemon/enforcer", "bpf/...", "agent/accounts/signer",
		"agent/kill/reaper"},
	mayNotImport: set{"proxy/...", "gossip/...", "internal/trust/pki", "agent/identity/...", "agent/gateway/...",
		"agent/kill/revocation", "agent/kill/signals", "agent/kill/scim", "agent/control/...",
		"agent/cluster/replication/..."},
}, {
	reason:   "the users' program needs this package, but no code of the agent's relay, policy or cluster",
	packages: set{"cmd/curfew/cli", "cmd/curfew/top", "cmd/curfew/usercmd/...", "agent/config", "agent/control"},
	mayNotImport: set{"agent", "agent/control/server", "agent/authz/...", "agent/cluster/...", "agent/gateway/...", "agent/kill/...", "bpf/...",
		"gossip/...", "proxy/..."},
}, {
	reason:       "commands reach the gate through the agent's parts",
	packages:     set{"cmd/curfew/..."},
	mayNotImport: set{"bpf"},
}, groupOfCommands("usercmd"), groupOfCommands("admincmd"), groupOfCommands("hostcmd")}

// groupOfCommands returns the rule that keeps one group of commands from the others.
func groupOfCommands(name string) rule {
	group := "cmd/curfew/" + name + "/..."
	return rule{
		reason:       "only cmd/curfew knows all groups of commands: what two groups need belongs in cmd/curfew/cli",
		packages:     set{"cmd/..."},
		exempt:       set{"cmd/curfew", group},
		mayNotImport: set{group},
	}
}

// brokenRule returns why a package may not import another one of this module, or "".
func brokenRule(name, imported string) string {
	if floorOf(imported) > floorOf(name) {
		return "imports point down: give the lower package a function or an interface"
	}

	for _, r := range rules {
		applies := r.packages.has(name) && !r.exempt.has(name)
		if applies && r.mayNotImport.has(imported) && !r.mayImport.has(imported) {
			return r.reason
		}
	}
	return ""
}

// After a rename, a rule would forbid nothing.
func TestRulesNameOnlyPackagesThatExist(t *testing.T) {
	list := packages(t)

	for _, r := range rules {
		for _, pattern := range slices.Concat(floors, r.packages, r.exempt, r.mayNotImport, r.mayImport) {
			matches := func(p pkg) bool { return set{pattern}.has(strings.TrimPrefix(p.ImportPath, module)) }
			if !slices.ContainsFunc(list, matches) {
				t.Errorf("there is no package %s: correct the rule %q", pattern, r.reason)
			}
		}
	}
}
