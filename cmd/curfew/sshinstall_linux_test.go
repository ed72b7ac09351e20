// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/client"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// newSSHUser makes a home directory with a configuration for ssh, and returns the path of that file.
func newSSHUser(t *testing.T, content string) string {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)
	t.Setenv("SHELL", "/bin/sh")
	t.Setenv(agentEnv, "")
	withHostsInDNS(t)
	config := filepath.Join(home, ".ssh", "config")
	if err := errors.Join(os.Mkdir(filepath.Dir(config), 0o700), os.WriteFile(config, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
	return config
}

func TestSignInsKeepTheInstalledFileCurrent(t *testing.T) {
	const own = "Compression yes\nHost bastion\n    ProxyCommand curfew connect --stdio bastion"
	config := newSSHUser(t, own)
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
	curfew("ssh-config --dry-run", 2, "needs --install")
	curfew("ssh-config --install --dry-run -o json", 0, `"action": "add_include"`)
	unchanged()
	if _, err := os.Stat(filepath.Join(os.Getenv("HOME"), "curfew", "ssh-names.json")); err == nil {
		t.Error("a dry run has claimed names")
	}
	curfew("ssh-config --install", 0, "earlier output of curfew ssh-config, around line 5")
	curfew("ssh-config --install", 0, "is up to date")

	files, _ := filepath.Glob(filepath.Join(filepath.Dir(config), "curfew", "*"))
	for _, signIn := range []string{"login --no-browser", "extend --no-browser", "login --device"} {
		if err := os.WriteFile(files[0], []byte(sshFileMark), 0o600); err != nil {
			t.Fatal(err)
		}
		curfew(signIn, 0, "new names for ssh: bastion")
	}

	names := filepath.Join(os.Getenv("HOME"), "curfew", "ssh-names.json")
	if err := os.WriteFile(names, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	curfew("login --device", 0, "your SSH settings were not updated")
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
	curfew("ssh-config --install --agent "+s.URL, 1, "that file: Include curfew/*.conf")
	curfew("logout", 0, "signed out")
	curfew("ssh-config --remove", 0, "deleted")
	unchanged()
}

func TestSSHRunsTheInstalledProgram(t *testing.T) {
	ssh := peers.Find(t, "ssh")
	config := newSSHUser(t, "Compression yes\nHost *\n    User alice")
	program := filepath.Join(t.TempDir(), `O'Neil "100%h" \ $HOME #`, "curfew")
	script := "#!/bin/sh\necho \"$1\" >>\"$HOME/ran\"\n"
	err := errors.Join(os.Mkdir(filepath.Dir(program), 0o700), os.WriteFile(program, []byte(script), 0o700))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", "/usr/bin:/bin")

	address, _ := client.ParseAddress("127.0.0.1:1")
	earlier := sshFile{sshFilePath(filepath.Dir(config), address), fmt.Sprintf(sshFileHeader, program)}
	agent := &client.Agent{Address: address, Store: client.OpenStore(os.Getenv("HOME"), address)}
	list := []client.Access{{Service: api.Service{Name: "prod", Protocol: "ssh", Accounts: &[]string{"deploy"}}}}
	a := &app{out: io.Discard, err: io.Discard}
	if err := errors.Join(earlier.write(), a.installSSHFile(agent, list, false)); err != nil {
		t.Fatal(err)
	}

	out, _ := exec.Command(ssh, "-F", config, "prod").CombinedOutput() // the program ends without an answer
	if ran, _ := os.ReadFile(os.Getenv("HOME") + "/ran"); string(ran) != "ssh-certificate\nssh-certificate\nconnect\n" {
		t.Errorf("ssh ran %q: %s", ran, out)
	}
	for host, user := range map[string]string{"prod": "deploy", "other": "alice"} {
		out, err := exec.Command(ssh, "-G", "-F", config, host).CombinedOutput()
		if !bytes.Contains(out, []byte("\nuser "+user+"\n")) || !bytes.Contains(out, []byte("\ncompression yes\n")) {
			t.Errorf("settings for %s: %v\n%s", host, err, out)
		}
	}
}

func TestProgramPathIsTheLinkOnPath(t *testing.T) {
	running, _ := os.Executable()
	link := filepath.Join(t.TempDir(), "curfew")
	if err := os.Symlink(running, link); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", filepath.Dir(link))
	if got, err := programPath("/bin/sh"); got != link {
		t.Errorf("got %q, %v", got, err)
	}
}
