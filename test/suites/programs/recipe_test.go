// SPDX-License-Identifier: Apache-2.0

//go:build linux

package programs

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// withBob starts an agent at which bob has a connection.
func withBob(t *testing.T, extra string) (*harness.Agent, net.Conn) {
	service := fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))
	agent := harness.Start(t, harness.Config{Services: service, Extra: extra})
	_, bob := agent.CreateSession(t, "bob@example.com", time.Hour)
	return agent, agent.Connect(t, bob, "echo")
}

func TestTheRecipeLocksTheUserOfAnAlert(t *testing.T) {
	t.Parallel()
	peers.Need(t, "curl", "jq", "openssl")
	agent, conn := withBob(t, "")
	blocks := func(language string) []string {
		return kit.ManualBlocks(t, "docs/guides/programs.md", "Lock the user in an alert", language)
	}

	// One directory stands for /etc/curfew, and for the program's own.
	run := func(script string) string {
		script = strings.NewReplacer("/etc/curfew/", "", "sudo ", "", "curfew.example.com:8443", agent.Gateway,
			"localhost:8443", agent.Gateway).Replace(script)
		cmd := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", script)
		cmd.Dir = agent.Dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CURL_CA_BUNDLE=" + filepath.Join(agent.Dir, "curfew-ca.pem")}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		return string(out)
	}

	run(kit.ManualBlocks(t, "docs/guides/programs.md", "Trust the agent's certificate", "sh")[0])
	scripts := blocks("sh")
	run(scripts[0])
	agent.Reconfigure(t, "services:", blocks("yaml")[0]+"services:")
	if status := agent.MustCurfew(t, "status").Stdout; strings.Contains(status, "not yet in use") {
		t.Errorf("the first program needs a restart:\n%s", status)
	}

	kit.WriteFile(t, filepath.Join(agent.Dir, "alert.json"), blocks("json")[0])
	for range 2 {
		if got := run(scripts[1] + scripts[2]); !kit.IsShown(blocks("json")[1], got, regexp.MustCompile(`"lock": ?"\w{12}"`)) {
			t.Errorf("the result is %s", got)
		}
	}
	probe.MustEnd(t, conn)

	// If the request isn't sent, the last result must not pass for its result.
	unsent := strings.Replace(scripts[1], "curfew.example.com:8443", "127.0.0.1:1", 1)
	unsent = strings.Replace(unsent, "--retry 3", "", 1)
	if got := run("set +e\n" + unsent + scripts[2] + "true"); strings.Contains(got, "over") {
		t.Errorf("without a response, the result is %s", got)
	}

	if locks := kit.Must(agent.Control.Locks(t.Context()))(t); len(locks) != 1 || locks[0].By != "machine/soar" {
		t.Errorf("locks: %+v", locks)
	}
}

func TestTheGuideGivesAGrant(t *testing.T) {
	t.Parallel()
	block := func(heading, language string) string {
		return kit.ManualBlocks(t, "docs/guides/programs.md", heading, language)[0]
	}
	program := strings.Replace(block("Lock the user in an alert", "yaml"), "soar.token", kit.TempFile(t, "token", soar), 1)
	agent, _ := withBob(t, program+block("Give a grant", "yaml"))
	agent.CreateSession(t, "alice@example.com", time.Hour)

	status, body := agent.Do(t, harness.Request{Method: "POST", Path: "/admin/v1/grants", Token: soar,
		Body: block("Give a grant", "json")})
	if status != http.StatusOK || decode[api.GrantResult](t, body).Grant.By != "machine/soar" {
		t.Errorf("status %d: %s", status, body)
	}
}

func TestAGeneratedClientKills(t *testing.T) {
	kit.Need(t, kit.Kernel)
	dir := t.TempDir()
	kit.Check(t, os.CopyFS(dir, os.DirFS(kit.Source(t, "test/suites/programs/testdata/client"))))

	for _, args := range [][]string{
		{"tool", "oapi-codegen", "-generate", "types,client", "-package", "main", "-o", "curfew.go", kit.Source(t, openAPIFile)},
		{"build", "-o", "client"},
	} {
		build := exec.CommandContext(t.Context(), "go", args...)
		build.Dir = dir

		var out []byte
		if err := kit.Outside(func() (err error) { out, err = build.CombinedOutput(); return err }); err != nil {
			t.Fatalf("%s: %v\n%s", build, err, out)
		}
	}

	agent, conn := withBob(t, settings(t, harness.NewIssuer(t)))
	_, other := agent.CreateSession(t, "alice", time.Hour)
	client := exec.CommandContext(t.Context(), filepath.Join(dir, "client"), "https://"+agent.Gateway, soar, "bob@example.com")
	client.Env = []string{"SSL_CERT_FILE=" + other.CA}
	if out, err := client.CombinedOutput(); err != nil || string(out) != "over: true, sessions: 1\n" {
		t.Fatalf("%v: %s", err, out)
	}
	probe.MustEnd(t, conn)
}
