// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit"
)

// installation is the result of ssh-config --install for the service prod, which has the account deploy.
type installation struct {
	*app
	agent    *client.Agent // nothing listens at its address
	services []client.Access
	file     sshFile
}

// installProd gives the user a new home with a space and an accent, on any system, and installs the settings there.
func installProd(t *testing.T) installation {
	t.Helper()
	home := filepath.Join(t.TempDir(), "René Doe")
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME", "USERPROFILE", "APPDATA"} {
		t.Setenv(name, home)
	}
	t.Setenv("SHELL", "/bin/sh")
	t.Setenv(cli.AgentEnv, "")

	address, addressErr := client.ParseAddress("127.0.0.1:1")
	stores, homeErr := client.Home()
	program, programErr := exec.LookPath("curfew") // that of TestMain
	if err := errors.Join(addressErr, homeErr, programErr); err != nil {
		t.Fatal(err)
	}

	accounts := []string{"deploy"}
	in := installation{
		app:      &app{App: &cli.App{Out: io.Discard, Err: t.Output()}},
		agent:    &client.Agent{Address: address, Store: client.OpenStore(stores, address)},
		services: []client.Access{{Name: "prod", Protocol: "ssh", Accounts: &accounts}},
	}

	// Without an earlier file, the settings would name the test's own program.
	earlier := sshFile{sshFilePath(filepath.Join(home, ".ssh"), address), fmt.Sprintf(sshFileHeader, program)}
	err := errors.Join(earlier.write(), in.installSSHFile(in.agent, in.services, false),
		in.agent.Store.SetSSHAccounts("prod", accounts))
	if err == nil {
		in.file, err = readSSHFile(earlier.path)
	}
	if err != nil {
		t.Fatal(err)
	}
	return in
}

// systemSSH returns the ssh that comes with this system. On Windows, PATH can lead to that of Git.
func systemSSH(t *testing.T) string {
	t.Helper()
	kit.SkipIfShort(t, "needs ssh")
	kit.Uncached(t)

	program := "/usr/bin/ssh"
	if runtime.GOOS == "windows" {
		program = filepath.Join(os.Getenv("SystemRoot"), `System32\OpenSSH\ssh.exe`)
	}
	if _, err := os.Stat(program); err != nil {
		kit.Unavailable(t, err)
	}
	return program
}

func TestSystemSSHRunsTheInstalledCommands(t *testing.T) {
	ssh := systemSSH(t)
	in := installProd(t)

	// The Include would lead to the real profile on Windows, whatever the variables say.
	run := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), ssh, append([]string{"-F", in.file.path}, args...)...)
		out, _ := cmd.CombinedOutput() // the output tells
		return "\n" + strings.ReplaceAll(string(out), "\r", "")
	}

	const user = "\nuser deploy\n"
	if got := run("-G", "prod"); !strings.Contains(got, user) {
		t.Errorf("Match exec has not set the user:%s\n%s", got, in.file.content)
	}
	if got := run("-G", "other"); strings.Contains(got, user) || strings.Contains(got, "\nproxycommand ") {
		t.Errorf("another host gets the settings:%s", got)
	}
	if got := run("prod"); !strings.Contains(got, "curfew login 127.0.0.1:1") {
		t.Errorf("the ProxyCommand has not named the agent:%s\n%s", got, in.file.content)
	}
}
