// SPDX-License-Identifier: Apache-2.0

// Package conventions checks which packages and libraries each package imports.
// The reasons are in docs/internals/architecture.md.
package conventions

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

	"github.com/curfew-proxy/curfew/test/kit"
)

const module = "github.com/curfew-proxy/curfew/"

// libraries lists the packages that may import a library, by the start of its path.
var libraries = map[string][]string{
	"github.com/cilium/ebpf":          {"bpf", "bpf/bpffs", "bpf/procmark", "bpf/verifier"},
	"github.com/vishvananda/":         {"bpf", "agent/kill/reaper", "internal/demo/network", "internal/client/addresses", "cmd/curfew/hostcmd"},
	"github.com/hashicorp/memberlist": {"gossip"},
	"github.com/quic-go/":             {"gossip/mesh"},
	"google.golang.org/protobuf/":     {"agent/cluster/replication", "agent/cluster/replication/wire"},
	"github.com/coreos/go-oidc":       {"agent/identity/openid"},
	"github.com/coreos/go-systemd/":   {"agent/daemon/enforcer", "cmd/curfew/hostcmd", "cmd/curfew-demo"},
	"github.com/go-jose/":             {"internal/trust/jose", "agent/identity/apptoken", "internal/demo/demoprovider"},
	"github.com/crewjam/saml":         {"agent/identity/saml"},
	"github.com/russellhaering/":      {"agent/identity/saml"},
	"github.com/beevik/etree":         {"agent/identity/saml"},
	"github.com/zitadel/oidc":         {"internal/demo/demoprovider"},
	"golang.org/x/oauth2":             {"agent/identity/openid", "agent/kill/signals"},
	"github.com/jackc/":               {"proxy/protocol/postgres"},
	"github.com/pires/":               {"proxy/protocol/proxyheader"},
	"github.com/xdg-go/":              {"proxy/protocol/postgres", "proxy/protocol/mongodb"},
	"go.mongodb.org/":                 {"proxy/protocol/mongodb"},
	"golang.org/x/crypto/":            {"internal/trust/authority", "agent/authz/sshaccounts", "agent/health/doctor"},
	"github.com/go-sql-driver/":       {"proxy/protocol/mysql"},
	"cel.dev/":                        {"agent/authz"},
	"github.com/goccy/go-yaml":        {"agent/config"},
	"github.com/prometheus/":          {"agent/audit/metrics"},
	"github.com/spf13/": {"cmd/curfew", "cmd/curfew-demo",
		"cmd/curfew/cli", "cmd/curfew/usercmd", "cmd/curfew/admincmd", "cmd/curfew/hostcmd"},
	"github.com/scim2/":                 {"agent/kill/scim"},
	"go.etcd.io/bbolt":                  {"internal/session/store"},
	"github.com/elastic/go-seccomp-bpf": {"agent/host/sandbox"},
	"github.com/godbus/":                {"internal/client", "internal/client/lastinput"},
	"software.sslmate.com/":             {"internal/client"},
	"github.com/landlock-lsm/":          {"agent/host/sandbox"},
	"github.com/rogpeppe/go-internal/":  {},
	"github.com/chromedp/":              {},
}

// standardOnly lists packages that import only the standard library.
var standardOnly = []string{"internal/session", "agent/api", "internal/util/atomicfile", "internal/util/display", "internal/util/indexheap", "agent/host/memory", "internal/report/page", "internal/net/quota", "internal/trust/pki"}

type pkg struct {
	ImportPath string
	Imports    []string
}

func packages(t *testing.T) []pkg {
	t.Helper()
	// go test caches results and tracks only files that the test itself opens, not those of go list. WalkDir opens all directories.
	err := filepath.WalkDir("../../..", func(path string, d os.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == ".git" {
			return filepath.SkipDir
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "list", "-buildvcs=false", "-json=ImportPath,Imports", "./...")
	cmd.Dir = "../../.."
	cmd.Env = append(os.Environ(), "GOOS=linux")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	var out []byte
	err = kit.Outside(func() (err error) { out, err = cmd.Output(); return err }) // it may download modules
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
		return brokenRule(name, other)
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
		{"proxy", module + "internal/session", true},
		{"proxy", module + "bpf", false},
		{"agent/authz", module + "agent/config", true},
		{"agent/config", module + "agent/authz", false},
		{"internal/session", "golang.org/x/sync/errgroup", false},
		{"agent/daemon/enforcer", "github.com/cilium/ebpf/link", false},
		{"bpf", "github.com/cilium/ebpf/link", true},
		{"agent", "github.com/hashicorp/memberlist", false},
		{"internal/client", "golang.org/x/oauth2", false},
		{"cmd/curfew", module + "bpf", false},
		{"cmd/curfew-demo", module + "test/kit", false},
		{"agent/daemon/privileged", module + "proxy", false},
		{"agent/daemon/privileged", module + "agent/identity", false},
		{"proxy", "github.com/rogpeppe/go-internal/testscript", false},
		{"agent/audit", module + "agent", false},
		{"agent", module + "cmd/curfew/top", false},
		{"internal/util/shell", module + "agent/control", false},
		{"proxy", module + "agent/kill/terminator", false},
		{"gossip", module + "internal/session", false},
		{"internal/session", module + "internal/session/store", false},
		{"agent/kill", module + "agent/cluster", false},
		{"agent/cluster/escrow", module + "agent/cluster", false},
		{"proxy/protocol/redis", module + "internal/session", false},
		{"internal/client", module + "agent", false},
		{"agent/daemon/enforcer", module + "agent/kill/scim", false},
		{"agent/control", module + "gossip", false},
		{"cmd/curfew", module + "cmd/curfew/admincmd", true},
		{"cmd/curfew/usercmd", module + "cmd/curfew/cli", true},
		{"cmd/curfew/usercmd", module + "cmd/curfew/admincmd", false},
		{"cmd/curfew/cli", module + "cmd/curfew/hostcmd", false},
		{"cmd/curfew/cli", module + "agent/kill/terminator", false},
		{"cmd/curfew/usercmd", module + "proxy", false},
		{"internal/client/addresses", module + "agent/authz", false},
		{"internal/util/listing", module + "agent/api", false},
		{"internal/util/shell", module + "internal/util/lazy", true},

		// A new package needs no line here, and the rules hold for it.
		{"proxy", module + "internal/util/leaf", true},
		{"internal/session", module + "internal/util/leaf", true},
		{"agent/authz", module + "agent/host/leaf", true},
		{"agent/health/leaf", module + "agent/config", true},
		{"internal/client", module + "internal/client/leaf", true},
		{"proxy/protocol/mongodb", module + "proxy/protocol/wire", true},
		{"proxy/protocol/mongodb", module + "internal/session", false},
		{"cmd/curfew/admincmd", module + "cmd/curfew/admincmd/leaf", true},
		{"cmd/curfew/usercmd", module + "cmd/curfew/admincmd/leaf", false},
		{"cmd/curfew/usercmd/leaf", module + "agent/kill/terminator", false},
		{"agent/health/leaf", module + "agent", false},
	} {
		if rule := breaks(tc.name, tc.path); (rule == "") != tc.ok {
			t.Errorf("%s imports %s: %q, want ok %v", tc.name, tc.path, rule, tc.ok)
		}
	}
}
