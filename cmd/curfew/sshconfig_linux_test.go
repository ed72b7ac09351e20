// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/client"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// sshConfigOf stores an agent as a sign-in does, and returns the output of curfew ssh-config for its services.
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
		list = append(list, client.Access{Service: s})
		if _, node := api.SplitService(name); node != "" {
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
	a := &app{out: &out, err: &warnings}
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
			"bastion.staging.example.com":  "staging.example.com",
			"bastion.test":                 "test",
			"bastion.lab":                  "lab",
			"bastion.lab.prod.example.com": "prod.example.com",
			"bastion.db2.prod.example.com": "prod.example.com",
			"bastion.db2.eu.example.com":   "eu.example.com",
			"bastion.db1.example.com":      "prod.example.com",
			"bastion.new.example.com":      "prod.example.com",
			"bastion.new.prod.example.com": "prod.example.com",
			"bastion.new.eu.example.com":   "eu.example.com",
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
