// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// newSSHUser makes a home directory with a configuration for ssh, and returns the path of that file.
func newSSHUser(t *testing.T, content string) string {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)
	t.Setenv("SHELL", "/bin/sh")
	t.Setenv(cli.AgentEnv, "")
	withHostsInDNS(t)
	config := filepath.Join(home, ".ssh", "config")
	if err := errors.Join(os.Mkdir(filepath.Dir(config), 0o700), os.WriteFile(config, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
	return config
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
	list := []client.Access{{Name: "prod", Protocol: "ssh", Accounts: &[]string{"deploy"}}}
	a := &app{App: &cli.App{Out: io.Discard, Err: io.Discard}}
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
