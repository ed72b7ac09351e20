// SPDX-License-Identifier: Apache-2.0

// Package house checks which packages and libraries each package imports.
// The reasons are in docs/internals/architecture.md.
package house

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/curfew-proxy/curfew/"

// everywhere has the packages that all others may import.
var everywhere = []string{"internal/servicename", "internal/lazy"}

// ours lists the packages of this module that each package may import. Imports point down: cmd, agent, its parts, session. If a part imports
// another part, a comment gives the reason. Test helpers below test/ may import everything.
var ours = map[string][]string{
	"cmd/curfew": {
		"agent", "cmd/client", "cmd/top", "agent/audit/trail", "agent/terminator", "agent/rundir", // what the commands call
		"agent/session", "agent/api", "agent/config", "agent/control", "agent/authz", "agent/jose", "cmd/text", // and what those calls speak of
		"internal/endtext",
		"cmd/internal/timeflag", "cmd/internal/logbuffer", "agent/identity/openid", // advice for setup
		"internal/shell", "cmd/internal/namesakes", "cmd/internal/serversetup", "internal/authority",
		"cmd/internal/localsshd", "cmd/internal/sshterminal", "internal/sshpenalty",
		"internal/listing", "internal/loopback", "gossip/pki", // setup reads the token
		"internal/nodelabel",
		"cmd/internal/connector", "internal/dialout", "agent/atomicfile", "internal/proxyenv",
		"cmd/internal/proclist", "internal/procmark", "internal/reaper", "internal/direct", // keep and doctor
		"cmd/internal/nodehealth", "cmd/internal/sshinclude", "cmd/internal/addresses",
	},
	"cmd/curfew-demo": {"cmd/internal/demo", "cmd/internal/timeflag"},
	"cmd/text":        {},
	"cmd/top": {"agent/session", "agent/api", "agent/control", "cmd/text", "cmd/internal/namesakes", "internal/listing",
		"cmd/internal/proclist", "cmd/internal/nodehealth"},
	"cmd/client": {"internal/endorsement", "internal/sshpenalty", "internal/tunnelhello",
		"agent/session", "agent/api", "agent/atomicfile", "agent/page", "agent/config", // config decodes text files
		"internal/endtext",
		"internal/servermark", "internal/shell", "internal/sshrefusal", "internal/tcpstate", "cmd/internal/dialer",
		"cmd/text", "internal/listing", "internal/filler", "cmd/internal/portrefusal", "cmd/internal/addresses",
		"cmd/internal/sameuser"},
	"cmd/internal/portrefusal": {"internal/sshrefusal"},
	"cmd/internal/sameuser":    {},

	"cmd/internal/addresses": {"agent/api", "agent/atomicfile", "internal/knownas", "internal/listing", "internal/shell"},
	"internal/knownas":       {},
	"internal/lazy":          {},

	"internal/keyhome": {"agent/atomicfile"},
	"cmd/internal/connector": {"internal/keyhome", "internal/shell", "agent/api", "agent/atomicfile", "cmd/internal/dialer", "gossip/pki", "internal/dialout",
		"internal/tcpstate", "internal/filler"},
	"cmd/internal/sshinclude": {"agent/atomicfile"},

	"cmd/internal/dialer":     {"agent/api", "internal/proxyenv"},
	"internal/proxyenv":       {},
	"internal/dialout":        {"gossip/pki"},
	"agent/internal/readable": {"internal/tcpstate"},
	"agent/internal/hub": {"agent/internal/readable",
		"internal/shell", "agent/api", "agent/atomicfile", "agent/session", "gossip/pki", "internal/dialout",
		"agent/internal/order", "agent/internal/catalog", "proxy"}, // it publishes to the first, and dials for the second

	"cmd/internal/demo": {
		"internal/demoprovider", "internal/network", "internal/shell", "cmd/client",
		"agent/api", "agent/config", "agent/control", "agent/hostclock", "agent/session", "bpf",
	},
	"internal/demoprovider": {},
	"internal/network":      {},

	"cmd/internal/serversetup": {"agent/session", "agent/config", "internal/authority", "internal/sshpenalty"},
	"cmd/internal/localsshd":   {},
	"cmd/internal/sshterminal": {},
	"internal/authority":       {},
	"agent/internal/signer": {"agent/api", "agent/config", "agent/session", "internal/authority", "internal/dialout",
		"internal/childsocket"},

	"internal/bpffs":       {},
	"internal/childsocket": {},
	"internal/procmark":    {"agent/api", "agent/session", "internal/bpffs", "internal/verifier"},
	"internal/verifier":    {},
	"internal/reaper":      {"agent/session", "bpf", "internal/procmark", "internal/sshpenalty"},
	"internal/logins":      {"agent/api", "agent/session", "internal/procmark", "internal/reaper", "internal/shell"},

	"cmd/internal/timeflag":   {"agent/config"}, // the same durations
	"cmd/internal/logbuffer":  {},
	"cmd/internal/nodehealth": {"agent/api", "cmd/text"},
	"cmd/internal/proclist":   {"agent/api"},
	"cmd/internal/namesakes":  {"agent/api"},
	"agent/internal/textfile": {},
	"agent/internal/spelling": {},

	"agent/internal/auditline": {"agent/api"},
	"agent/internal/search": {"agent/internal/fanout", "agent/internal/roster", "internal/listing", "agent/api", "agent/session", "agent/internal/spelling",
		"internal/shell", "agent/audit/trail", "agent/internal/auditline"}, // it reads their files

	"agent": {"internal/statements", // the only package that knows all parts
		"agent/internal/succession", "internal/keyhome",
		"agent/api", "agent/audit", "agent/audit/forward", "agent/audit/trail", "agent/authz", "agent/authz/opa", "agent/cluster", "agent/config", "agent/control", "agent/dashboard", "agent/enforcer", "agent/gateway",
		"agent/hostclock", "agent/identity", "agent/identity/apptoken", "agent/identity/machine", "agent/identity/openid", "agent/identity/providerlogout", "agent/identity/registry", "agent/identity/saml",
		"agent/internal/grants", "internal/endtext",
		"internal/servermark", "agent/internal/order", "agent/internal/search", "agent/internal/pauses",
		"agent/identity/tokenstore", "agent/memory", "agent/metrics", "agent/replication", "agent/revocation",
		"agent/revocation/signals", "agent/rundir", "agent/sandbox", "agent/servercert", "agent/session", "agent/store", "agent/terminator",
		"bpf", "gossip/pki", "proxy", "proxy/web", "agent/atomicfile", "agent/internal/legacy",
		"agent/internal/directory", "agent/internal/scim", "agent/internal/handover", "agent/internal/limitchange",
		"agent/internal/privileged", "agent/internal/settings", "agent/internal/catalog", "internal/shell",
		"agent/internal/signer", "agent/internal/hub", "internal/dialout", "internal/tcpstate", "internal/upstreamcert",
		"agent/internal/health", "agent/internal/doctor", "agent/internal/drill", "agent/internal/roster",
		"agent/internal/sshcerts", "agent/internal/configaudit", "internal/direct", "internal/listing",
		"agent/internal/fanout",
		"internal/logins", "internal/reaper", "agent/internal/explain", "agent/internal/cuts",
		"agent/internal/losttunnels", "agent/internal/tunnelends",
	},
	"agent/internal/tunnelends": {"agent/api", "agent/session", "internal/endtext", "agent/internal/fanout", "agent/internal/roster"},
	"internal/endtext":          {"agent/api", "agent/session", "internal/sshpenalty"},
	"agent/internal/sshledger":  {"agent/session", "internal/authority"},
	"agent/internal/sshcerts": {"agent/session", "agent/internal/fanout", "agent/internal/roster",
		"agent/internal/sshledger"},
	"agent/internal/losttunnels": {"agent/api", "agent/session", "agent/internal/fanout", "agent/internal/roster"},
	"agent/internal/health": { // it reads the state of these parts
		"agent/api", "agent/audit", "agent/cluster", "agent/config", "agent/identity", "agent/identity/saml",
		"agent/internal/settings", "agent/session", "internal/statements",
	},
	"agent/internal/doctor": { // it tries these parts
		"agent/api", "agent/authz", "agent/config", "agent/identity", "agent/identity/openid",
		"agent/identity/registry", "agent/internal/catalog", "agent/internal/health", "agent/internal/hub",
		"agent/internal/scim", "agent/sandbox", "agent/session", "internal/sshpenalty", "proxy",
	},
	"agent/internal/drill": { // it uses the real proxy, and kills as an operator does
		"agent/api", "agent/atomicfile", "agent/audit", "agent/internal/order", "agent/session", "agent/terminator",
		"bpf", "internal/listing", "proxy", "agent/internal/fanout", "agent/internal/roster",
	},
	"agent/internal/catalog": { // it evaluates the rules and compares the providers of all members
		"internal/nodelabel",
		"agent/session", "agent/api", "agent/authz", "agent/cluster", "agent/config", "agent/identity/openid",
		"internal/listing", "internal/loopback", "internal/dialout", "internal/servermark", "internal/shell",
		"internal/knownas", "agent/internal/roster",
	},
	"agent/internal/privileged": {"internal/keyhome",
		"agent/internal/settings", "agent/enforcer", "bpf", "agent/audit/trail", "agent/rundir", "agent/atomicfile",
		"agent/api", "agent/internal/legacy", "agent/config", "agent/servercert", "agent/internal/signer",
		"agent/authz", "agent/jose", "internal/proxyenv", // they check the configuration
		"agent/cluster", "agent/memory", // a type and a constant for the proxy process
		"internal/childsocket", "internal/procmark", "internal/reaper",
	},
	"agent/internal/explain": {"agent/api", "agent/authz", "agent/config", "agent/session", "agent/internal/spelling",
		"internal/listing", "internal/shell", "agent/internal/fanout", "agent/internal/roster"},
	"agent/internal/cuts":        {"agent/api", "agent/authz", "agent/authz/opa", "agent/session"},
	"agent/internal/configaudit": {"agent/api", "agent/atomicfile", "agent/config"},
	"agent/internal/limitchange": {"agent/config", "internal/listing"},

	"agent/internal/settings": {"agent/config", "agent/servercert", "agent/cluster", "agent/identity/tokenstore"},

	// The cluster. Its parts know no Node, so none of them imports agent/cluster.
	"agent/internal/roster":            {"gossip", "gossip/mesh", "gossip/pki", "internal/dialout", "internal/nodelabel"},
	"agent/internal/fanout":            {"agent/internal/roster", "agent/replication", "gossip", "internal/listing"},
	"agent/internal/fanout/fanouttest": {"agent/internal/fanout", "agent/internal/roster", "gossip", "gossip/mesh"},
	"agent/cluster/internal/wait":      {},
	"agent/cluster/internal/forward":   {"agent/internal/fanout", "agent/internal/roster"},
	"agent/cluster/internal/escrow": {"agent/internal/fanout", "agent/internal/roster", "agent/cluster/internal/wait",
		"agent/atomicfile", "agent/session"},
	"agent/cluster/internal/standing": {"agent/internal/fanout", "agent/internal/roster", "agent/cluster/internal/wait",
		"agent/internal/quorum", "agent/api", "agent/atomicfile", "agent/session", "gossip/pki"},
	"agent/cluster/internal/confirm": {"agent/internal/fanout", "agent/internal/roster", "agent/cluster/internal/wait",
		"agent/cluster/internal/standing", "agent/internal/quorum", "agent/api", "agent/replication", "agent/session",
		"gossip", "gossip/pki"},
	"agent/cluster": {"agent/internal/fanout", "agent/internal/roster", "agent/cluster/internal/wait",
		"agent/cluster/internal/escrow", "agent/cluster/internal/forward", "agent/cluster/internal/standing",
		"agent/cluster/internal/confirm", "agent/session", "agent/api", "agent/atomicfile", "agent/replication",
		"gossip", "gossip/mesh", "gossip/pki", "internal/dialout", "internal/keyhome", "internal/shell"},

	"agent/audit": {"internal/statements", "agent/session", "agent/api", "agent/atomicfile", "agent/metrics", "agent/terminator", "proxy"}, // it records what these report
	"agent/authz": {"agent/api", "agent/internal/sshledger", "agent/session", "agent/authz/opa", "internal/dialout",
		"internal/endtext",
		"internal/listing"},
	"agent/authz/opa":          {"internal/endtext", "agent/session", "agent/jose"},
	"agent/internal/quorum":    {},
	"internal/nodelabel":       {},
	"agent/internal/pauses":    {"agent/session", "agent/atomicfile"},
	"agent/control":            {"agent/session", "agent/api", "internal/listing"},
	"agent/enforcer":           {"agent/session", "bpf", "internal/fuse"},
	"agent/gateway":            {"agent/quota", "internal/h2limit"},
	"agent/internal/legacy":    {"agent/atomicfile"},
	"agent/replication":        {"agent/session", "agent/indexheap", "agent/replication/wire", "agent/internal/pauses"},
	"agent/replication/wire":   {},
	"agent/revocation":         {"agent/session", "agent/api", "agent/terminator", "agent/internal/order", "agent/internal/fanout"},
	"agent/revocation/signals": {"agent/session", "agent/api", "agent/jose", "agent/quota", "agent/internal/scim", "internal/shell", "agent/internal/order"},
	"agent/internal/scim": {"agent/session", "agent/api", "agent/jose", "agent/internal/directory", "agent/internal/order",
		"agent/internal/fanout", "agent/internal/roster"},
	"agent/internal/directory": {"agent/session", "agent/internal/fanout", "agent/internal/roster"},
	"agent/rundir":             {"agent/session", "agent/api", "agent/atomicfile", "agent/hostclock"},
	"agent/store":              {"agent/session"},
	"agent/terminator": {"agent/memory", // for thousands of cuts
		"internal/statements", "agent/session", "agent/api", "agent/atomicfile", "agent/rundir", "bpf", // kill --local finds the agent by its run directory
		"internal/recheck", "internal/tcpstate", "agent/hostclock", "internal/logins", "internal/procmark", "internal/reaper"},

	// kills choose by expressions, and wait for the proof
	"agent/internal/grants": {"agent/api", "agent/config", "agent/session", "agent/internal/spelling", "internal/listing",
		"internal/shell"},
	"agent/internal/order": {"internal/shell", "internal/statements", "internal/logins", "internal/reaper",
		"agent/internal/fanout", "agent/internal/roster",
		"agent/session", "agent/api", "agent/authz", "agent/terminator", "agent/internal/spelling"},

	// it stands between the proxy and the parts that decide
	"agent/internal/handover": {"internal/statements", "agent/session", "agent/api", "agent/authz", "agent/terminator", "bpf", "proxy"},

	"agent/identity": { // it uses all that it takes to create a session, and to end it
		"internal/endtext",
		"agent/session", "agent/api", "agent/jose", "agent/page", "agent/quota", "agent/internal/order",
		"agent/identity/apptoken", "agent/identity/machine", "agent/identity/openid", "agent/identity/registry", "agent/identity/tokenstore",
		"agent/identity/internal/navigate", "agent/identity/internal/bar", "agent/identity/internal/cookie", "internal/listing",
	},
	"agent/identity/internal/groups":   {},
	"agent/identity/internal/navigate": {"agent/page"},
	"agent/identity/internal/bar":      {},
	"agent/identity/internal/cookie":   {"agent/session"},
	"agent/identity/internal/profile":  {},

	"agent/identity/apptoken": {"agent/session"},
	// claims to identities; new sessions
	"agent/identity/machine": {"agent/session", "agent/api", "agent/jose", "agent/quota", "agent/identity/openid",
		"agent/identity/registry"},
	"agent/identity/providerlist": {},
	"agent/identity/registry":     {"agent/session", "agent/api"},
	// refreshes and revokes tokens
	"agent/identity/tokenstore": {"agent/session", "agent/jose", "agent/identity/openid"},
	"agent/identity/openid": {
		"agent/session", "agent/jose", "agent/identity/providerlist",
		"agent/identity/internal/groups", "agent/identity/internal/profile",
	},
	"agent/identity/providerlogout": { // the keys of the providers
		"agent/session", "agent/jose", "agent/page", "agent/quota", "agent/identity/openid", "agent/identity/saml",
		"agent/identity/internal/navigate",
	},
	"agent/identity/saml": { // a sign-in has the same result
		"agent/session", "agent/api", "agent/jose", "agent/identity/openid", "agent/identity/providerlist",
		"agent/internal/textfile", "agent/identity/internal/groups", "agent/identity/internal/navigate",
	},

	"bpf": {"agent/session", "internal/bpffs", "internal/fuse", "internal/verifier"},
	"proxy": {"internal/tunnelhello", "internal/statements", "internal/endtext",
		"agent/session", "agent/quota", "proxy/web", "proxy/internal/proxyheader",
		"internal/sshpenalty",
		"proxy/internal/heartbeat", "internal/sshrefusal", "internal/tcpstate", "internal/dialout", "internal/upstreamcert",
		"internal/filler",
		"proxy/internal/wire", "proxy/internal/postgres", "proxy/internal/mysql", "proxy/internal/redis", "proxy/internal/ssh",
	},
	"proxy/web": {"internal/tunnelhello", "agent/session", "internal/h2limit", "proxy/internal/heartbeat"},

	"internal/h2limit":  {},
	"internal/listing":  {},
	"internal/loopback": {},
	"internal/shell":    {},

	"internal/servicename": {},
	"internal/statements":  {"agent/atomicfile", "agent/session", "agent/api"},
	"internal/tunnelhello": {},
	"internal/endorsement": {"agent/api"},
	"agent/internal/succession": {"agent/api", "agent/atomicfile", "agent/internal/catalog", "gossip/pki",
		"internal/endorsement", "internal/shell"},
	"internal/servermark":        {},
	"internal/recheck":           {},
	"internal/sshpenalty":        {},
	"internal/sshrefusal":        {},
	"internal/upstreamcert":      {},
	"internal/fuse":              {},
	"internal/filler":            {},
	"internal/direct":            {"bpf"},
	"internal/tcpstate":          {"internal/recheck"},
	"proxy/internal/proxyheader": {},

	"proxy/internal/heartbeat": {},
	"proxy/internal/wire":      {"internal/statements"},
	"proxy/internal/wiretest":  {"proxy/internal/wire"},
	"proxy/internal/postgres":  {"proxy/internal/wire"},
	"proxy/internal/mysql":     {"proxy/internal/wire"},
	"proxy/internal/redis":     {"proxy/internal/wire"},
	"proxy/internal/ssh":       {"proxy/internal/heartbeat", "proxy/internal/wire"},

	"gossip":      {"gossip/mesh"},
	"gossip/mesh": {},
	"gossip/pki":  {"agent/atomicfile"},

	"agent/api":        {"internal/nodelabel", "internal/shell", "agent/session"},
	"agent/atomicfile": {},
	"agent/config": {"agent/internal/textfile", "agent/internal/spelling", "agent/identity/openid", "agent/servercert", // its checks
		"internal/tcpstate", "internal/authority", "internal/loopback", "internal/dialout", "internal/knownas"},
	// the limits of its HTTP client; it reads the trail
	"agent/audit/forward": {"agent/api", "agent/atomicfile", "agent/jose", "agent/audit/trail"},
	"agent/audit/trail":   {"agent/api", "agent/session", "agent/atomicfile", "agent/internal/auditline"},
	"agent/dashboard":     {},
	"agent/hostclock":     {"agent/session"},
	"agent/indexheap":     {},
	"agent/jose":          {},
	"agent/memory":        {},
	"agent/metrics":       {"agent/internal/order", "agent/session", "agent/api"},
	"agent/page":          {},
	"agent/quota":         {},
	"agent/sandbox":       {},
	"agent/servercert":    {"agent/api", "internal/tunnelhello"},
	"agent/session":       {"agent/indexheap"},
}

// asRoot has the packages of the privileged process. They may not import the packages in facingStrangers, or those
// below them, whatever ours says.
var (
	asRoot = []string{"agent/internal/privileged", "agent/enforcer", "bpf", "agent/internal/signer",
		"internal/procmark", "internal/reaper"}
	facingStrangers = []string{"proxy", "gossip", "agent/identity", "agent/gateway", "agent/revocation", "agent/control"}
)

// libraries lists the packages that may import a library, by the start of its path.
var libraries = map[string][]string{
	"github.com/cilium/ebpf":            {"bpf", "internal/bpffs", "internal/procmark", "internal/verifier"},
	"github.com/vishvananda/":           {"bpf", "internal/reaper", "internal/network", "cmd/internal/addresses"},
	"github.com/hashicorp/memberlist":   {"gossip"},
	"github.com/quic-go/":               {"gossip/mesh"},
	"google.golang.org/protobuf/":       {"agent/replication", "agent/replication/wire"},
	"github.com/coreos/go-oidc":         {"agent/identity/openid"},
	"github.com/go-jose/":               {"agent/jose", "agent/identity/apptoken", "agent/identity/openid", "internal/demoprovider"},
	"github.com/crewjam/saml":           {"agent/identity/saml"},
	"github.com/russellhaering/":        {"agent/identity/saml"},
	"github.com/beevik/etree":           {"agent/identity/saml"},
	"github.com/zitadel/oidc":           {"internal/demoprovider"},
	"golang.org/x/oauth2":               {"agent/identity/openid", "agent/revocation/signals"},
	"github.com/jackc/":                 {"proxy/internal/postgres"},
	"github.com/pires/":                 {"proxy/internal/proxyheader"},
	"github.com/xdg-go/":                {"proxy/internal/postgres"},
	"golang.org/x/crypto/":              {"internal/authority", "agent"},
	"github.com/go-sql-driver/":         {"proxy/internal/mysql"},
	"cel.dev/":                          {"agent/authz"},
	"github.com/goccy/go-yaml":          {"agent/config"},
	"github.com/prometheus/":            {"agent/metrics"},
	"github.com/spf13/":                 {"cmd/curfew", "cmd/curfew-demo", "cmd/internal/timeflag"},
	"github.com/scim2/":                 {"agent/internal/scim"},
	"go.etcd.io/bbolt":                  {"agent/store"},
	"github.com/elastic/go-seccomp-bpf": {"agent/sandbox"},
	"github.com/godbus/":                {"cmd/client"},
	"software.sslmate.com/":             {"cmd/client"},
	"github.com/landlock-lsm/":          {"agent/sandbox"},
	"github.com/rogpeppe/go-internal/":  {},
	"github.com/chromedp/":              {},
}

// standardOnly lists packages that import only the standard library.
var standardOnly = []string{"agent/session", "agent/api", "agent/atomicfile", "agent/indexheap", "agent/memory", "agent/page", "agent/quota", "gossip/pki"}

type pkg struct {
	ImportPath string
	Imports    []string
}

func packages(t *testing.T) []pkg {
	t.Helper()
	// go test caches results and tracks only files that the test itself opens, not those of go list. WalkDir opens all directories.
	err := filepath.WalkDir("../..", func(path string, d os.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == ".git" {
			return filepath.SkipDir
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "list", "-buildvcs=false", "-json=ImportPath,Imports", "./...")
	cmd.Dir = "../.."
	cmd.Env = append(os.Environ(), "GOOS=linux")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &stderr)
	}
	var list []pkg
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return list
		} else if err != nil {
			t.Fatalf("go list: %v", err)
		}
		list = append(list, p)
	}
}

func TestImports(t *testing.T) {
	list := packages(t)
	if len(list) < 5 {
		t.Fatalf("go list found only %d packages", len(list))
	}
	for _, p := range list {
		name := strings.TrimPrefix(p.ImportPath, module)
		if strings.HasPrefix(name, "test/") {
			continue
		}
		if _, known := ours[name]; !known {
			t.Errorf("%s is new: add its imports to test/house and its purpose to docs/internals/architecture.md", name)
			continue
		}
		for _, path := range p.Imports {
			if broken := breaks(name, path); broken != "" {
				t.Errorf("%s imports %s: %s", name, path, broken)
			}
		}
	}
}

// breaks returns the rule that an import breaks, or "".
func breaks(name, path string) string {
	if other, is := strings.CutPrefix(path, module); is {
		if strings.HasPrefix(other, "test/") {
			return "shipped code may import nothing from test/"
		}
		within := func(dir string) bool { return strings.HasPrefix(other+"/", dir+"/") }
		if slices.Contains(asRoot, name) && slices.ContainsFunc(facingStrangers, within) {
			return "code that runs as root may not import code that faces strangers"
		}
		if slices.Contains(ours[name], other) || slices.Contains(everywhere, other) {
			return ""
		}
		if len(ours[name]) == 0 {
			return "it may import none of ours"
		}
		return "of ours it may import only " + strings.Join(ours[name], ", ")
	}
	first, _, _ := strings.Cut(path, "/")
	if !strings.Contains(first, ".") {
		return "" // the standard library
	}
	if slices.Contains(standardOnly, name) {
		return "it may import the standard library only"
	}
	for prefix, allowed := range libraries {
		if strings.HasPrefix(path, prefix) && !slices.Contains(allowed, name) {
			if len(allowed) == 0 {
				return "this library is for tests"
			}
			return "only " + strings.Join(allowed, " and ") + " may import it"
		}
	}
	return ""
}

// breaks finds violations and accepts correct imports.
func TestBreaks(t *testing.T) {
	for _, tc := range []struct {
		name, path string
		ok         bool
	}{
		{"proxy", "net", true},
		{"proxy", module + "agent/session", true},
		{"proxy", module + "bpf", false},
		{"agent/authz", module + "agent/config", false},
		{"agent/config", module + "agent/authz", false},
		{"agent/session", "golang.org/x/sync/errgroup", false},
		{"agent/enforcer", "github.com/cilium/ebpf/link", false},
		{"bpf", "github.com/cilium/ebpf/link", true},
		{"agent", "github.com/hashicorp/memberlist", false},
		{"cmd/client", "golang.org/x/oauth2", false},
		{"cmd/curfew", module + "bpf", false},
		{"cmd/curfew-demo", module + "test/kit", false},
		{"agent/internal/privileged", module + "proxy", false},
		{"agent/internal/privileged", module + "agent/identity", false},
		{"proxy", "github.com/rogpeppe/go-internal/testscript", false},
	} {
		if rule := breaks(tc.name, tc.path); (rule == "") != tc.ok {
			t.Errorf("%s imports %s: %q, want ok %v", tc.name, tc.path, rule, tc.ok)
		}
	}
}
