// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// withoutNameServer makes each query of this process fail before it is sent.
func withoutNameServer(t *testing.T) {
	resolver := net.DefaultResolver
	resolver.PreferGo = true
	resolver.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no name server") }
	t.Cleanup(func() {
		resolver.PreferGo = false
		resolver.Dial = nil
	})
}

func TestSignInsKeepTheInstalledFileCurrent(t *testing.T) {
	const own = "Compression yes\nHost bastion\n    ProxyCommand curfew connect --stdio bastion"
	const mark = "# Written by curfew ssh-config --install."
	home := t.TempDir()
	for name, value := range map[string]string{"HOME": home, "XDG_CONFIG_HOME": home, "SHELL": "/bin/sh", cli.AgentEnv: ""} {
		t.Setenv(name, value)
	}
	withoutNameServer(t)

	config := filepath.Join(home, ".ssh", "config")
	if err := errors.Join(os.Mkdir(filepath.Dir(config), 0o700), os.WriteFile(config, []byte(own), 0o600)); err != nil {
		t.Fatal(err)
	}

	s, other := newSignInServer(t), newSignInServer(t)
	curfew := func(args string, code int, want string) {
		t.Helper()
		out := &visitor{visit: func(url string) {
			if resp, err := s.Client().Get(url); err == nil {
				_ = resp.Body.Close()
			}
		}}
		if got := run(strings.Fields(args), out, out); got != code || !strings.Contains(out.String(), want) {
			t.Fatalf("curfew %s: exit %d, want %d and %q\n%s", args, got, code, want, out)
		}
	}
	unchanged := func() {
		t.Helper()
		content, _ := os.ReadFile(config)
		if files, _ := os.ReadDir(filepath.Dir(config)); string(content) != own || len(files) != 1 {
			t.Fatalf("~/.ssh has %v, and its config %q", files, content)
		}
	}

	curfew("login --device --accept-new "+other.URL, 0, "signed in")
	curfew("login --device --accept-new "+s.URL, 0, "signed in")
	curfew("ssh-config --dry-run", 2, "requires --install")
	curfew("ssh-config --install --dry-run -o json", 0, `"action": "add_include"`)
	unchanged()
	if _, err := os.Stat(filepath.Join(os.Getenv("HOME"), "curfew", "ssh-names.json")); err == nil {
		t.Error("a dry run has claimed names")
	}
	curfew("ssh-config --install", 0, "old output from curfew ssh-config, around line 5")
	curfew("ssh-config --install", 0, "is up to date")

	files, _ := filepath.Glob(filepath.Join(filepath.Dir(config), "curfew", "*"))
	for _, signIn := range []string{"login --no-browser", "extend --no-browser", "login --device"} {
		if err := os.WriteFile(files[0], []byte(mark), 0o600); err != nil {
			t.Fatal(err)
		}
		curfew(signIn, 0, "new names for ssh: bastion")
	}

	names := filepath.Join(os.Getenv("HOME"), "curfew", "ssh-names.json")
	if err := os.WriteFile(names, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	curfew("login --device", 0, "couldn't update your SSH settings")
	_ = os.Remove(names) // the next command fails otherwise

	curfew("ssh-config --install --agent "+other.URL, 0, "wrote")
	curfew("ssh-config --remove --agent "+s.URL, 0, "deleted "+files[0])
	curfew("ssh-config --remove --dry-run", 0, "would remove the Include")
	curfew("ssh-config --remove", 0, "removed the Include")
	curfew("ssh-config --remove", 0, "no SSH settings are installed")
	unchanged()

	if err := os.Chmod(config, 0o444); err != nil {
		t.Fatal(err)
	}
	curfew("ssh-config --install --agent "+s.URL, 1, "its first line: Include curfew/*.conf")
	curfew("logout", 0, "signed out")
	curfew("ssh-config --remove", 0, "deleted")
	unchanged()
}
