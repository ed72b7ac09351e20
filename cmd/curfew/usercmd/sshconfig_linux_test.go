// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// sshConfigOf stores an agent as a sign-in does, and returns the output of curfew ssh-config for its services.
// A service with accounts is written as ACCOUNT,ACCOUNT@NAME.
func sshConfigOf(t *testing.T, home, host string, services ...string) string {
	t.Helper()
	address, err := client.ParseAddress(host)
	if err != nil {
		t.Fatal(err)
	}
	var catalog api.Catalog
	var list []client.Access
	for _, name := range services {
		s := api.Service{Name: name, Protocol: "ssh"}
		if accounts, rest, found := strings.Cut(name, "@"); found {
			s.Name, s.Accounts = rest, new(strings.Split(accounts, ","))
		}
		list = append(list, client.Access{Service: s})
		if _, node := api.SplitService(s.Name); node != "" {
			catalog.Cluster = host
			catalog.Services = append(catalog.Services, api.CatalogService{Service: s, Nodes: []string{node}})
		}
	}
	store := client.OpenStore(home, address)
	for file, content := range map[string]any{"agent.json": map[string]any{"address": address}, "cluster.json": catalog} {
		data, _ := json.Marshal(content)
		_ = os.MkdirAll(store.Path(""), 0o700) // the write fails then
		if err := os.WriteFile(store.Path(file), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var out, warnings bytes.Buffer
	a := &app{App: &cli.App{Out: &out, Err: &warnings}}
	if err := a.printSSHConfig(&client.Agent{Address: address, Store: store}, list); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// The user has no session, so curfew connect uses no network. Its hint names the agent that it has chosen.
func TestLongSSHNameReachesItsOwnAgent(t *testing.T) {
	ssh := peers.Find(t, "ssh")
	t.Setenv("https_proxy", "http://127.0.0.1:1") // these hosts must never be asked
	t.Setenv("no_proxy", "localhost")
	agents := [][]string{
		{"prod.example.com", "bastion.db1.example.com", "bastion.db2", "bastion.lab"},
		{"staging.example.com", "bastion"},
		{"test", "bastion"},
		{"lab", "bastion"},
		{"eu.example.com", "bastion.db2"},
	}
	for range 2 {
		config := t.TempDir()
		t.Setenv("HOME", config)
		t.Setenv("XDG_CONFIG_HOME", config)
		home, file, text := filepath.Join(config, "curfew"), filepath.Join(config, "config"), ""
		for _, agent := range agents {
			text += sshConfigOf(t, home, agent[0], agent[1:]...)
		}
		if err := os.WriteFile(file, []byte(text+"Host *\n    ProxyCommand false\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		for host, want := range map[string]string{
			"bastion.staging.example.com":    "staging.example.com",
			"bastion.Staging.Example.com":    "staging.example.com",
			"bastion.web17.Prod.Example.COM": "prod.example.com",
			"bastion.db2.EU.example.com":     "eu.example.com",
			"bastion.test":                   "test",
			"bastion.lab":                    "lab",
			"bastion.lab.prod.example.com":   "prod.example.com",
			"bastion.db2.prod.example.com":   "prod.example.com",
			"bastion.db2.eu.example.com":     "eu.example.com",
			"bastion.db1.example.com":        "prod.example.com",
			"bastion.new.example.com":        "prod.example.com",
			"bastion.new.prod.example.com":   "prod.example.com",
			"bastion.new.eu.example.com":     "eu.example.com",
		} {
			cmd := exec.Command(ssh, "-F", file, host)
			cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // at a terminal, curfew would open the sign-in
			out, _ := cmd.CombinedOutput()
			if !strings.Contains(string(out), "curfew login "+want+":8443") {
				t.Errorf("with %s first, %s does not reach %s:\n%s", agents[0][0], host, want, out)
			}
		}
		slices.Reverse(agents)
	}
}

// fakeCurfew notes the hosts for which it gets a certificate. Only ssh.plain has none, and the user other is no account.
const fakeCurfew = `#!/bin/sh
test "$4" = --match || printf '%s\n' "$6" >>"$0.hosts"
test "$6" != ssh.plain && test "${5#*:}" != other
`

func TestSSHUsesTheSessionOnlyWithAccounts(t *testing.T) {
	ssh, dir := peers.Find(t, "ssh"), t.TempDir()
	home, file := filepath.Join(dir, `My "100%" Files`, "curfew"), filepath.Join(dir, "config")
	t.Setenv("HOME", dir)
	t.Setenv("XDG_CONFIG_HOME", dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("SHELL", "/bin/sh")
	t.Chdir(dir)
	text := sshConfigOf(t, home, "[::1]:1", "deploy@prod", "a,b@two", "x\nProxyJump y@odd", "old", "ops@ssh.db1", "ssh.plain")
	if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), os.WriteFile("curfew", []byte(fakeCurfew), 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		target, asked, user string // user is empty for the default
		certificate         bool
	}{
		{"prod", "prod", "deploy", true},
		{"other@prod", "prod", "other", false},
		{"prod.--1-1", "prod", "deploy", true},
		{"two", "two", "", true},
		{"odd", "odd", "", true},
		{"old", "", "", false},
		{"ssh.db1", "ssh.db1", "ops", true},
		{"ssh.later.--1-1", "ssh.later.--1-1", "ops", true},
		{"ssh.plain", "ssh.plain", "", false},
		{"ssh.github.com", "", "", false},
		{"shell", "ssh.$(touch x);`id`", "ops", true},
		{"quote", "", "", false},
	} {
		// ssh refuses such names on its command line, but only since 2023.
		hostile := map[string][]string{"shell": {"-o", `HostName="` + tc.asked + `"`}, "quote": {"-o", `HostName="ssh.';touch x;'"`}}
		settings := func(config string) string {
			out, err := exec.Command(ssh, append(hostile[tc.target], "-G", "-F", config, tc.target)...).CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v\n%s\n%s", tc.target, err, out, text)
			}
			return "\n" + string(out)
		}
		_ = os.Remove("curfew.hosts") // it can be missing
		got := settings(file)
		user := cmp.Or(tc.user, regexp.MustCompile(`\nuser (.*)`).FindStringSubmatch(settings("none"))[1])
		asked, _ := os.ReadFile("curfew.hosts")
		_, injected := os.Stat("x")
		if strings.TrimSpace(string(asked)) != tc.asked || injected == nil || !strings.Contains(got, "\nuser "+user+"\n") ||
			strings.Contains(got, `My "100%%" Files`) != tc.certificate || strings.Contains(got, "id_ed25519") == tc.certificate {
			t.Errorf("%+v: curfew got %q; settings:%s", tc, asked, got)
		}
	}
}
