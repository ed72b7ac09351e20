// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// useKubernetesAndSSH returns the directory of a user who has run "curfew up", and prepared a login by ssh. The agent
// has the same program.
func useKubernetesAndSSH(t *testing.T, program string) string {
	dir := t.TempDir()
	token := filepath.Join(dir, "kube.token")
	kit.WriteFile(t, token, "sample")
	authority := filepath.Join(dir, "shell.authority")
	kit.Check(t, exec.Command(program, "authority", "create", authority).Run())

	kube := fmt.Sprintf("  - {name: kube, protocol: http, upstream: '127.0.0.1:9', upstream_tls: {}, allow: 'true', "+
		"kubernetes: {token_file: %q}}\n", token)
	d := newDesk(t, program, startSite(t, harness.Config{Program: program, Services: kube + shellYAML(authority)}))
	d.login(t)

	d.start(t, `(kube) is at`, "up", "--foreground")
	d.run(t, 0, "env", "kube")
	d.run(t, 0, "ssh-certificate", "shell")
	d.run(t, 0, "down")
	return d.home()
}

func (r release) recordLaptop(t *testing.T) string { return useKubernetesAndSSH(t, r.program(t)) }

func TestStoredSSHAccounts(t *testing.T) {
	each(t, sinceSeventh, func(t *testing.T, r release) {
		user := openClient(t, filepath.Join(r.sample(t), "laptop"))
		if got := user.Store.SSHAccounts("shell"); !slices.Equal(got, []string{"deploy"}) {
			t.Errorf("the accounts are %q", got)
		}
	})
}

// Open shells have the file's path in KUBECONFIG, and scripts name its context.
func TestStoredKubeconfigKeepsItsPlace(t *testing.T) {
	kit.Long(t)
	each(t, sinceSeventh, func(t *testing.T, r release) {
		kubeconfigIn := func(home string) any {
			user := openClient(t, home)
			text := kit.ReadFile(t, user.Store.Path("kubeconfig-kube"))
			return decode(t, []byte(strings.ReplaceAll(text, user.Named().Label(), "AGENT")))
		}
		stored := kubeconfigIn(filepath.Join(r.sample(t), "laptop"))
		now := kubeconfigIn(useKubernetesAndSSH(t, harness.Binary(t)))

		keeps(t, "kubeconfig", stored, now)
	})
}
