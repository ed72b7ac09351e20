// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// controller runs Ansible with the role, in a directory of its own.
type controller struct {
	t          *testing.T
	dir, roles string
}

func newController(t *testing.T) *controller {
	kit.SkipIfShort(t, "runs Ansible")
	if _, err := exec.LookPath("ansible-playbook"); err != nil {
		kit.Unavailable(t, err)
	}
	roles, err := filepath.Abs("../../../packaging/ansible/roles")
	if err != nil {
		t.Fatal(err)
	}

	c := &controller{t: t, dir: t.TempDir(), roles: roles}
	c.write("password", "secret")
	return c
}

func (c *controller) write(name, content string) {
	path := filepath.Join(c.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

// run returns the output of a program. Some plays are meant to fail.
func (c *controller) run(program string, args ...string) string {
	cmd := exec.CommandContext(c.t.Context(), program, args...)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "HOME="+c.dir, "ANSIBLE_HOME="+c.dir, "ANSIBLE_REMOTE_TEMP="+c.dir,
		"ANSIBLE_ROLES_PATH="+c.roles, "ANSIBLE_VAULT_PASSWORD_FILE="+filepath.Join(c.dir, "password"))
	cmd.Stderr = c.t.Output()

	out, _ := cmd.Output()
	return string(out)
}
