// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// renderPlay checks the inventory, and writes what the role would write for each host that passes.
const renderPlay = `
- hosts: all
  gather_facts: false
  vars: {ansible_connection: local, ansible_python_interpreter: "{{ ansible_playbook_python }}", curfew_package: curfew.deb}
  tasks:
    - ansible.builtin.import_role: {name: curfew, tasks_from: check_inventory}
    - ansible.builtin.copy:
        content: "{{ curfew_config_text }}{{ curfew_connector_text }}{{ curfew_label_list | join(' ') }}"
        dest: "{{ playbook_dir }}/{{ inventory_hostname }}.out"
`

const valuesInventory = `
curfew_members:
  hosts:
    octal: {curfew_config: {cluster: {listen: ":1"}, providers: [{client_id: 0012345}]}}
    dotted: {curfew_config: {cluster: {listen: ":1"}, providers: [{scopes: [1.10]}]}}
    norway: {curfew_config: {cluster: {listen: ":1"}, name: no}}
    valid:
      curfew_config:
        cluster: {listen: ":1", start_alone: yes}
        sessions: {max: 100, idle_timeout: 0}
        services: [{connectors: {prod: true}, allow: true, tls_min: 1.2}]
        providers:
          - name: "0012345"
            client_id: VAULT
curfew_connectors:
  hosts:
    rack: {curfew_connector_labels: {rack: 010}}
    labeled: {curfew_connector_labels: {prod: true, word: "True", rack: "010"}}
    strict: {curfew_connector: {processes: true}}
    untracked: {curfew_connector: {processes: never}}
`

func TestAnsibleRoleKeepsValuesOrStops(t *testing.T) {
	kit.Long(t)
	c := newController(t)
	encrypted := strings.TrimSpace(c.run("ansible-vault", "encrypt_string", "from-the-vault"))
	c.write("inventory.yml", strings.Replace(valuesInventory, "VAULT", strings.ReplaceAll(encrypted, "\n", "\n      "), 1))
	c.write("play.yml", renderPlay)
	out := c.run("ansible-playbook", "-i", "inventory.yml", "play.yml")

	for host, key := range map[string]string{"octal": "client_id", "dotted": "a list", "norway": "name", "rack": "rack"} {
		_, missing := os.Stat(filepath.Join(c.dir, host+".out"))
		if missing == nil || !strings.Contains(out, "quote the values of: "+key+".") {
			t.Errorf("the role didn't stop %s because of %s", host, key)
		}
	}
	for host, values := range map[string][]string{
		"valid":     {"name: '0012345'", "client_id: from-the-vault", "max: 100", "prod: true", "tls_min: 1.2"},
		"labeled":   {"prod=true rack=010 word=True"},
		"strict":    {"processes: true"},
		"untracked": {"processes: never"},
	} {
		written, _ := os.ReadFile(filepath.Join(c.dir, host+".out")) // a missing file lacks the values
		for _, value := range values {
			if !strings.Contains(string(written), value) {
				t.Errorf("%s lacks %q:\n%s", host, value, written)
			}
		}
	}
	if t.Failed() {
		t.Log(out)
	}
}
