// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"encoding/json"
	"strings"
	"testing"

	curfew "github.com/curfew-proxy/curfew/cmd/client"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// shell signs the user in, and returns a function that runs a command line and returns its output. The command must succeed.
func (u *user) shell() func(line string) string {
	t := u.t
	u.login()
	u.Env = append(u.Env, "PGUSER=postgres", "MYSQL_PWD="+peers.MariaDBPassword)

	return func(line string) string {
		t.Helper()

		r := u.Run(t, u.Exec(t, "sh", "-c", "exec 2>&1; "+line))
		if r.Code != 0 {
			t.Errorf("%s: status %d\n%s%s", line, r.Code, r.Stdout, r.Stderr)
		}
		return r.Stdout
	}
}

// Users can paste each command that curfew status prints, with and without curfew up. The output of curfew env and curfew ssh-config
// works, too, also after a restart of the agent.
func TestPrintedCommandsWork(t *testing.T) {
	d := newDesk(t)
	shell := d.newUser(t).shell()
	question := map[string]string{"psql": " -Atc 'select 42'", "redis-cli": " echo 42", "mariadb": " -u alice -e 'select 42'"}
	tried := 0
	for _, up := range []bool{false, true} {
		if up {
			shell("curfew up")
			defer shell("curfew down")
		}
		for _, service := range []string{"db", "cache", "shop"} {
			var access curfew.Access
			if err := json.Unmarshal([]byte(shell("curfew status -o json "+service)), &access); err != nil || up != (access.Local != "") {
				t.Fatalf("status of %s: %+v, %v", service, access, err)
			}
			for _, way := range access.Ways {
				if ask := question[way.Program]; ask != "" {
					tried++
					if got := shell(way.Line + ask); !strings.Contains(got, "42") {
						t.Errorf("%s: %s", way.Line, got)
					}
				}
			}
		}
	}
	if tried != 2*3+3*3 {
		t.Errorf("%d commands were tried", tried)
	}
	d.Stop(t)
	d.Run(t)
	ssh := "ssh -F ~/ssh_config -i " + d.ssh.Key + " -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR"
	if got := shell("curfew ssh-config >~/ssh_config && " + ssh + " shell echo 42"); !strings.HasSuffix(got, "42\n") {
		t.Errorf("ssh with the output of curfew ssh-config: %s", got)
	}
	for service, ask := range map[string]string{"db": "psql -Atc 'select 42'", "shop": "mariadb --skip-ssl -u alice -Ne 'select 42'"} {
		if got := shell(`eval "$(curfew env ` + service + `)" && ` + ask); got != "42\n" {
			t.Errorf("%s with the variables of curfew env: %s", ask, got)
		}
	}
}
