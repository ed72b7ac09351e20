// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	curfew "github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit"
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

// Users can paste each command and URL that curfew status prints, with and without curfew up, into sh and PowerShell.
// The output of curfew env and curfew ssh-config works, too, also after a restart of the agent.
func TestPrintedCommandsWork(t *testing.T) {
	kit.Long(t)
	d := newDesk(t)
	powerShell := peers.PowerShell(t)

	u := d.newUser(t)
	u.Home = filepath.Join(u.Home, "René Doe")
	kit.Check(t, os.Mkdir(u.Home, 0o700))
	u.Env = append(u.Env, "LANG=C.UTF-8")
	shell := u.shell()

	u.checkSameArguments(slices.Concat(u.linesOfAllProtocols(), linesOfGuides(t)))

	tried := u.tryWays(powerShell)
	shell("curfew up")
	defer shell("curfew down")
	tried += u.tryWays(powerShell)
	if want := 11 + 18; tried != want {
		t.Errorf("%d ways were tried, want %d", tried, want)
	}

	d.Stop(t)
	d.Run(t)
	u.wantAnswer(peers.Sh, "curfew ssh-config >~/ssh_config && ssh -F ~/ssh_config "+d.sshLogin()+" shell echo 42")

	for language, shell := range map[string]peers.Shell{"sh": peers.Sh, "powershell": powerShell} {
		script := kit.ManualBlocks(t, "docs/guides/clients.md", "Local ports", language)[0]
		u.wantAnswer(shell, strings.Replace(script, "psql", "psql -Atc 'select 42'", 1))
	}
	u.wantAnswer(peers.Sh, `eval "$(curfew env shop)" && mariadb --skip-ssl -u alice -Ne 'select 42'`)
}

// paste runs a script, and returns its output. It must succeed.
func (u *user) paste(shell peers.Shell, script string) string {
	u.t.Helper()

	program, args := shell(script)
	r := u.Run(u.t, u.Exec(u.t, program, args...))
	if r.Code != 0 {
		u.t.Errorf("%s %q: status %d\n%s%s", program, args, r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

// wantAnswer runs a script whose last line of output must be 42.
func (u *user) wantAnswer(shell peers.Shell, script string) {
	u.t.Helper()

	if got := u.paste(shell, script); !strings.HasSuffix("\n"+got, "\n42\n") {
		u.t.Errorf("%s: the output is %q", script, got)
	}
}

// sshLogin returns the options with which ssh logs in at the service shell.
func (d *desk) sshLogin() string {
	return "-i " + d.ssh.Key + " -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR"
}

// tryWays uses the ways that curfew status prints with the real programs, and returns their number.
func (u *user) tryWays(powerShell peers.Shell) (tried int) {
	questions := map[string]string{
		"psql":      " -Atc 'select 42'",
		"redis-cli": " echo 42",
		"mariadb":   " -u alice -Ne 'select 42'",
		"curl":      ` -fsS -o /dev/null --connect-to live.curfew.test::127.0.0.1: -w '42\n'`,
		"ssh":       " -F none " + u.desk.sshLogin() + " echo 42",
	}
	logins := map[string]string{"db": "&user=postgres", "shop": "&user=alice&password=" + peers.MariaDBPassword}

	for _, service := range []string{"db", "cache", "shop", "live", "shell"} {
		var access curfew.Access
		if err := json.Unmarshal([]byte(u.paste(peers.Sh, "curfew status -o json "+service)), &access); err != nil {
			u.t.Fatalf("status of %s: %v", service, err)
		}

		for _, way := range access.Ways {
			if way.Program == "JDBC" {
				tried++
				peers.Need(u.t, "java", "/usr/share/java/HikariCP.jar")
				if got := u.paste(peers.Sh, java+curfew.Quote(way.Line+logins[service])); got != "ready\n" {
					u.t.Errorf("%s: %s", way.Line, got)
				}
			} else if question := questions[way.Program]; question != "" {
				tried++
				u.wantAnswer(peers.Sh, way.Line+question)
				u.wantAnswer(powerShell, way.Line+question)
			}
		}
	}
	return tried
}

// linesOfAllProtocols returns the commands of curfew status, also for kinds of services that the desk lacks.
func (u *user) linesOfAllProtocols() (lines []string) {
	address := kit.Must(curfew.ParseAddress(u.desk.Gateway))(u.t)
	agent := &curfew.Agent{Address: address, Store: curfew.OpenStore(filepath.Join(u.Home, "curfew"), address)}
	up := &curfew.Up{Agent: address, Services: map[string]string{"x": "127.0.0.1:23456"}}

	var services []api.Service
	for _, protocol := range []string{"postgres", "mysql", "redis", "http", "ssh", "tcp", api.ProtocolKubernetes} {
		services = append(services, api.Service{Name: "x", Protocol: protocol, Address: "[::1]:1"},
			api.Service{Name: "x", Protocol: protocol, Accounts: &[]string{"rené doe"}})
	}

	isAddress := regexp.MustCompile(`^\S+:\S`)
	for _, access := range agent.Access(services, up) {
		for _, way := range access.Ways {
			if !isAddress.MatchString(way.Line) {
				lines = append(lines, way.Line)
			}
		}
	}
	return lines
}

// linesOfGuides returns the commands with {host} or {port} in the documents, which include the help texts.
func linesOfGuides(t *testing.T) (lines []string) {
	command := regexp.MustCompile(`(?m)^ *(?:\w*\$ )?(curfew .*\{(?:host|port)\}.*)$`)
	pages, _ := filepath.Glob("../../../docs/*/*.md") // the count below notices an error

	for _, page := range append(pages, "../../../README.md") {
		text := kit.Must(os.ReadFile(page))(t)
		for _, match := range command.FindAllStringSubmatch(string(text), -1) {
			lines = append(lines, match[1])
		}
	}

	if len(lines) < 10 {
		t.Errorf("too few commands in the guides: %q", lines)
	}
	return lines
}

// checkSameArguments runs commands with programs that only print their arguments. PowerShell must pass those of sh.
func (u *user) checkSameArguments(lines []string) {
	t := u.t
	const printArguments = "#!/bin/sh\nprintf '[%s]' \"$@\"; echo\n"

	dir := t.TempDir()
	for _, line := range lines {
		program, _, _ := strings.Cut(line, " ")
		kit.Check(t, os.WriteFile(filepath.Join(dir, program), []byte(printArguments), 0o700))
	}
	script := dir + "/" + strings.Join(lines, "\n"+dir+"/")
	want := strings.Split(u.paste(peers.Sh, script), "\n")

	for name, shell := range map[string]peers.Shell{"7": peers.PowerShell(t), "5": peers.LegacyPowerShell(t)} {
		got := strings.Split(u.paste(shell, script), "\n")
		if len(got) != len(lines)+1 || len(want) != len(got) {
			t.Fatalf("%d commands; the output of sh is %q, and that of PowerShell %s %q", len(lines), want, name, got)
		}

		for i, line := range lines {
			if got[i] != want[i] {
				t.Errorf("%s\nsh passes %s\nPowerShell %s passes %s", line, want[i], name, got[i])
			}
		}
	}
}
