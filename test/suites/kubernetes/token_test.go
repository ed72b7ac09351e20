// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// project replaces the token in a folder as the kubelet does: it moves a link to a new folder.
func project(t testing.TB, dir, token string) {
	next := kit.Must(os.MkdirTemp(dir, ".."))(t)
	kit.WriteFile(t, filepath.Join(next, "token"), token)

	kit.Check(t, os.Symlink(filepath.Base(next), filepath.Join(dir, "..data_tmp")))
	kit.Check(t, os.Rename(filepath.Join(dir, "..data_tmp"), filepath.Join(dir, "..data")))
}

func testToken(t *testing.T, c *cluster) {
	dir := t.TempDir()
	kit.Check(t, os.Symlink("..data/token", filepath.Join(dir, "token")))
	site := newSite(t, c.service(t, "/etc/curfew/kube.token", filepath.Join(dir, "token")), "")
	l := newLaptop(t, site)

	var printed strings.Builder
	expect := func(ofUser, ofOperator string) {
		t.Helper()
		kit.Eventually(t, "kubectl prints "+ofUser, func() bool {
			r := l.Run(t, l.command(connect+"kubectl get pods"))
			printed.WriteString(r.Stdout + r.Stderr)
			return strings.Contains(r.Stdout+r.Stderr, ofUser)
		})

		status := site.Curfew(t, "status").Stdout
		printed.WriteString(status + site.Curfew(t, "doctor").Stdout)
		if !strings.Contains(status, ofOperator) || ofOperator == "" && strings.Contains(status, "kube") {
			t.Errorf("while kubectl prints %q, the status is:\n%s", ofUser, status)
		}
	}

	expect("the agent has no token for the kube cluster", "this disables the kube service")

	first := c.newAccount(t, "first", anybody...)
	project(t, dir, first)
	expect("Running", "")
	shell := openShell(l, connect)

	c.administer(t, "kubectl -n curfew delete serviceaccount first")
	expect("the kube cluster rejected the agent's token", "the cluster rejected the token in token_file")

	second := c.newAccount(t, "second", anybody...)
	project(t, dir, second)
	expect("Running", "")

	_, _ = shell.keyboard.Write([]byte("echo still open\n"))
	shell.await("still open")

	kit.Check(t, os.Remove(filepath.Join(dir, "..data")))
	kit.Eventually(t, "the status names the missing file", func() bool {
		return strings.Contains(site.Curfew(t, "status").Stdout, "still using the old")
	})
	expect("Running", filepath.Join(dir, "token"))

	all := printed.String() + site.Log() + site.MustCurfew(t, "audit", "-o", "json").Stdout
	if strings.Contains(all, first) || strings.Contains(all, second) {
		t.Error("a token was shown")
	}
}

func testDoctor(t *testing.T, c *cluster) {
	kit.WriteFile(t, c.file("wrong.token"), "not-a-token")
	kit.WriteFile(t, c.file("partial.token"), c.newAccount(t, "partial", "users", "groups"))
	service := func(name string, replacements ...string) string {
		return c.service(t, append(replacements, "name: kube", "name: "+name)...)
	}

	site := harness.Start(t, harness.Config{Services: service("missing", "kube.token", "missing.token") +
		service("wrong", "kube.token", "wrong.token") + service("partial", "kube.token", "partial.token") +
		service("foreign", "kube-ca.pem}", "kube-ca.pem, server_name: other}")})

	result := site.Curfew(t, "doctor")
	for name, want := range map[string]string{
		"missing": "the agent has no token", "wrong": "the cluster rejected the token",
		"partial": `cannot impersonate resource "userextras/curfew-session"`, "foreign": "server_name",
	} {
		_, line, _ := strings.Cut(result.Stdout, "kubernetes "+name)
		if line, _, _ = strings.Cut(line, "\n"); !strings.Contains(line, want) || !strings.Contains(line, " NO ") {
			t.Errorf("%s: %s", name, line)
		}
	}
}
