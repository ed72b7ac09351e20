// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// shell is a running psql or ssh that reads commands from a pipe.
type shell struct {
	in       io.Writer
	out      *bufio.Reader
	whoAmI   string // a command that prints the PID of the server's process
	firstPID string
}

func startShell(t *testing.T, cmd *exec.Cmd, whoAmI string) *shell {
	s := &shell{in: kit.Must(cmd.StdinPipe())(t), out: bufio.NewReader(kit.Must(cmd.StdoutPipe())(t)), whoAmI: whoAmI}
	cmd.Stderr = t.Output()
	cmd.WaitDelay = time.Second
	kit.Check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})

	s.firstPID = kit.Must(s.serverPID())(t)
	return s
}

func (s *shell) serverPID() (string, error) {
	if _, err := fmt.Fprintln(s.in, s.whoAmI); err != nil {
		return "", err
	}
	return s.out.ReadString('\n')
}

func TestRollingUpgradeKeepsPostgresAndSSH(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		sshd := peers.OpenSSH(t)
		services := fmt.Sprintf("  - {name: db, protocol: postgres, upstream: %q, replica_group: db, allow: 'true'}\n"+
			"  - {name: box, protocol: ssh, upstream: %q, replica_group: box, processes: never, allow: 'true'}\n",
			peers.Postgres(t), sshd.Addr)

		var nodes []*harness.Agent
		var replace []func(string)
		var first *site
		for range 3 {
			program, install := installed(t, r.program(t))
			replace = append(replace, install)
			if first == nil {
				first = startSite(t, harness.Config{Program: program, Extra: harness.OwnCluster(t), Services: services})
				nodes = append(nodes, first.Agent)
			} else {
				nodes = append(nodes, first.addMember(t, program, services))
			}
		}

		d := newDesk(t, r.program(t), first)
		d.login(t)
		var shells []*shell
		for _, n := range nodes {
			awaitRecord(t, first.Agent, n)
			shells = append(shells,
				startShell(t, d.Command(t, "connect", "--agent", n.Gateway, "db", "--", peers.Find(t, "psql"), "-XAtq",
					"host={host} port={port} user=postgres"), "select pg_backend_pid();"),
				startShell(t, d.Exec(t, "ssh", append(sshd.Options(strings.Fields("curfew connect --stdio box --agent "+n.Gateway)),
					sshd.Host(), "sh")...), "echo $$"))
			if open := kit.Must(n.Control.Status(t.Context()))(t).Connections; open != 2 {
				t.Fatalf("%s has %d connections, want 2", n.Name, open)
			}
		}

		for i, n := range nodes {
			replace[i](harness.Binary(t))
			n.Upgrade(t)
			for _, s := range shells {
				if pid := kit.Must(s.serverPID())(t); pid != s.firstPID {
					t.Fatalf("after %d upgrades, %q prints %q instead of %q", i+1, s.whoAmI, pid, s.firstPID)
				}
			}
		}

		first.MustCurfew(t, "kill", "--subject", subject, "--wait", harness.Timeout.String())
		for _, s := range shells {
			if pid, err := s.serverPID(); !probe.IsEnd(t, err) {
				t.Errorf("after the kill, %q prints %q", s.whoAmI, pid)
			}
		}
	})
}
