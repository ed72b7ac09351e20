// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// The linker ignores a variable that does not exist.
func TestBuildSetsTheVersion(t *testing.T) {
	kit.SkipIfShort(t, "runs make build")
	bin := t.TempDir()
	build := exec.Command(peers.Find(t, "make"), "-C", "../..", "build", "BIN="+bin, "VERSION=v9.8.7-test")
	build.Stderr = t.Output()
	if err := kit.Outside(build.Run); err != nil { // it may download modules
		t.Fatalf("make build: %v", err)
	}
	out, err := exec.Command(filepath.Join(bin, "curfew"), "version").Output()
	if err != nil || !strings.HasPrefix(string(out), "curfew v9.8.7-test (") {
		t.Errorf("%v: %s", err, out)
	}
}

// The steps change one repository. Each version must also be an upgrade from the one before.
func TestGoBuildAndPackagesHaveOneVersion(t *testing.T) {
	peers.Need(t, "git", "dpkg")
	script, err := os.ReadFile("../../packaging/version.sh")
	if err != nil {
		t.Fatal(err)
	}
	repository, program := t.TempDir(), filepath.Join(t.TempDir(), "program")
	env := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "GOMODCACHE=" + t.TempDir(),
		"TZ=JST-9", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_COMMITTER_DATE=2027-01-02T12:00:00+02:00"}
	run := func(line string) string {
		cmd := exec.Command("bash", "-ec", line)
		cmd.Dir, cmd.Env, cmd.Stderr = repository, env, t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		return strings.TrimSpace(string(out))
	}
	run(`git init -q -b main; git config user.name test; git config user.email test@example.com
		echo 'module example.com/program' >go.mod; echo 'package main; func main() {}' >main.go`)
	const commit = "git add .; git commit -q --allow-empty -m change"
	previous := "0~20261225120000.fffffff"
	for _, step := range []struct{ change, want string }{
		{commit, "0~20270102100000.HASH"},
		{"touch new", "0~20270102100000.HASH+dirty"},
		{commit + "; git tag v1.2.3-rc.1", "1.2.3~rc.1"},
		{commit, "1.2.3~rc.1+20270102100000.HASH"},
		{"git tag -a -m release v1.2.3", "1.2.3"},
		{commit + "; git tag vendor", "1.2.3+20270102100000.HASH"},
	} {
		run(step.change + "; go build -buildvcs=true -o " + program)
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			t.Fatal(err)
		}
		want := strings.Replace(step.want, "HASH", run("git rev-parse HEAD")[:7], 1)
		if built, packaged := packageVersion(info.Main.Version), run(string(script)); built != want || packaged != want {
			t.Errorf("after %q: go build has %s, packages have %s, want %s", step.change, built, packaged, want)
		}
		run("dpkg --compare-versions " + want + " gt " + previous)
		previous = want
	}
}
