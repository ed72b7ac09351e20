// SPDX-License-Identifier: Apache-2.0

package house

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

// basics has the types and tools that all layers share. They are below agent/ because their names are released.
var basics = set{"internal/session", "agent/api", "internal/util/atomicfile", "internal/util/indexheap", "internal/net/quota"}

var rules = []rule{{
	reason:       "shipped code may import nothing from test/",
	packages:     set{"..."},
	mayNotImport: set{"test/..."},
}, {
	reason:       "imports point down: cmd imports agent, and agent imports its parts",
	packages:     set{"..."},
	exempt:       set{"cmd/..."},
	mayNotImport: set{"cmd/...", "agent"},
}, {
	reason:       "imports point down: this package is below the agent's parts, so give it a function or an interface",
	packages:     append(set{"bpf/...", "gossip/...", "internal/...", "proxy/..."}, basics...),
	mayNotImport: set{"agent/..."},
	mayImport:    basics,
}, {
	reason:       "the relay knows neither the kernel's enforcement nor the cluster: the agent connects them",
	packages:     set{"proxy/..."},
	mayNotImport: set{"bpf/...", "gossip/..."},
}, {
	reason:       "imports point down: this package is below the relay",
	packages:     append(set{"bpf/...", "gossip/...", "internal/..."}, basics...),
	mayNotImport: set{"proxy/..."},
}, {
	reason:   "parts know no Node: ask the members through agent/cluster/fanout and agent/cluster/roster",
	packages: set{"..."},
	exempt: set{"agent",
		"agent/gateway/catalog", "agent/health", // they read its state
		"agent/daemon/privileged", "agent/daemon/settings"}, // they pass its settings on
	mayNotImport: set{"agent/cluster"},
}, {
	reason:       "protocols work on bytes, and know no session",
	packages:     set{"proxy/protocol/...", "gossip/..."},
	mayNotImport: set{"internal/session", "agent/api", "proxy", "bpf/..."},
}, {
	reason: "code that runs as root may not import code that faces strangers",
	packages: set{"agent/daemon/privileged/...", "agent/daemon/enforcer/...", "bpf/...", "agent/accounts/signer/...",
		"bpf/procmark/...", "agent/kill/reaper/..."},
	mayNotImport: set{"proxy/...", "gossip/...", "agent/identity/...", "agent/gateway/...", "agent/kill/revocation/...",
		"agent/control/...", "agent/control/dashboard", "agent/cluster/replication/...", "agent/gateway/hub", "agent/kill/scim"},
}, {
	reason:       "a released part has a Config of its own, which agent/translate.go fills from the file",
	packages:     set{"agent/..."},
	exempt:       set{"agent", "agent/internal/..."},
	mayNotImport: set{"agent/config"},
}, {
	reason: "the users' program needs this package, but no code of the agent's relay, policy or cluster",
	packages: set{"internal/client/...", "cmd/curfew/top/...", "cmd/curfew/cli/...", "cmd/internal/laptop/...",
		"agent/config", "agent/control"},
	exempt: set{"cmd/curfew/admincmd/...", "cmd/curfew/hostcmd/..."},
	mayNotImport: set{"agent", "agent/authz/...", "agent/cluster/fanout", "agent/cluster/roster", "bpf/...",
		"gossip/...", "proxy/...", "agent/gateway", "agent/cluster/replication/...", "agent/kill/terminator"},
}, {
	reason:       "commands reach the kernel through the agent's parts",
	packages:     set{"cmd/..."},
	exempt:       set{"cmd/curfew-demo"},
	mayNotImport: set{"bpf/..."},
}, groupOfCommands("usercmd"), groupOfCommands("admincmd"), groupOfCommands("hostcmd"), {
	reason:       "a helper in internal/util imports nothing else of Curfew: put it into the folder of its subject",
	packages:     set{"internal/util/..."},
	mayNotImport: set{"..."},
	mayImport:    set{"internal/util/..."},
}}

// groupOfCommands returns the rule that keeps one group of commands from the others.
func groupOfCommands(name string) rule {
	group := "cmd/curfew/cli/" + name + "/..."
	return rule{
		reason:       "only cmd/curfew knows all groups of commands: what two groups need belongs in cmd/curfew/cli",
		packages:     set{"cmd/..."},
		exempt:       set{"cmd/curfew", group},
		mayNotImport: set{group},
	}
}

// brokenRule returns why a package may not import another one of this module, or "".
func brokenRule(name, imported string) string {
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
		for _, pattern := range slices.Concat(r.packages, r.exempt, r.mayNotImport, r.mayImport) {
			matches := func(p pkg) bool { return set{pattern}.has(strings.TrimPrefix(p.ImportPath, module)) }
			if !slices.ContainsFunc(list, matches) {
				t.Errorf("there is no package %s: correct the rule %q", pattern, r.reason)
			}
		}
	}
}
