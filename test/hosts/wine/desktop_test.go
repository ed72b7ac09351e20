// SPDX-License-Identifier: Apache-2.0

//go:build wine

package wine

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// Both the program's path and the user's directory have spaces.
const (
	program = `C:\Program Files\Curfew Client\curfew.exe`
	account = "Test Üser"
)

// ping is the program in testdata/ping.
const ping = `C:\ping.exe`

// fakeBrowser leaves the URL for openedPage.
const fakeBrowser = `#!/bin/sh
echo "$1" >"$0.new" && mv "$0.new" "$0.url"
`

// desktop is a Wine prefix with the curfew program. The end of the test ends all its processes.
type desktop struct{ dir string }

func newDesktop(t *testing.T) *desktop {
	t.Helper()
	peers.Need(t, "wine", "wineserver")
	d := &desktop{t.TempDir()}
	// Without a server that stays, each command would start Wine's services anew.
	if err := d.command(t.Context(), "wineserver", "--persistent=600").Run(); err != nil {
		t.Fatalf("start wineserver: %v", err)
	}
	t.Cleanup(d.stop)
	d.expect(t, 0, "", "wineboot", "--init")
	d.addProcessPrng(t)
	d.build(t, program, "../../../cmd/curfew", "build")
	d.build(t, ping, "./testdata/ping", "build")
	browser := filepath.Join(d.dir, "browser")
	kit.Check(t, os.WriteFile(browser, []byte(fakeBrowser), 0o755))
	d.expect(t, 0, "", "reg", "add", `HKCU\Software\Wine\WineBrowser`, "/v", "Browsers", "/d", browser)
	return d
}

// stop ends the processes of this prefix. It also removes the directory that Debian's wineserver leaves in /tmp.
// TMPDIR cannot move that: with it, the wineserver of Debian 13 crashes.
func (d *desktop) stop() {
	_ = d.command(context.Background(), "wineserver", "--kill").Run() // it may have ended
	content, _ := os.ReadFile(filepath.Join(d.dir, "wineserver"))     // other builds have no such file
	if name := filepath.Base(strings.Trim(string(content), "\x00\n")); strings.HasPrefix(name, "wine-") {
		os.RemoveAll(filepath.Join("/tmp", name))
	}
}

// path returns the place of a file of drive C: on this host.
func (d *desktop) path(windows string) string {
	return filepath.Join(d.dir, strings.NewReplacer("C:", "drive_c", `\`, "/").Replace(windows))
}

// addProcessPrng adds a library that old versions of Wine lack.
func (d *desktop) addProcessPrng(t *testing.T) {
	t.Helper()
	library := d.path(`C:\windows\system32\bcryptprimitives.dll`)
	if _, err := os.Stat(library); err == nil {
		return
	}
	link := exec.Command(peers.Find(t, "x86_64-w64-mingw32-ld"), "--shared", "--entry=0", "-o", library,
		"testdata/bcryptprimitives.def")
	if out, err := link.CombinedOutput(); err != nil {
		t.Fatalf("link %s: %v\n%s", library, err, out)
	}
}

// build compiles a package into a Windows program, with a subcommand of go.
func (d *desktop) build(t *testing.T, target, source string, subcommand ...string) {
	t.Helper()
	kit.WatchProduct(t)
	build := exec.Command("go", append(subcommand, "-trimpath", "-ldflags=-s", "-o", d.path(target), source)...)
	build.Env, build.Stderr = append(os.Environ(), "GOOS=windows", "CGO_ENABLED=0"), t.Output()
	if err := kit.Outside(build.Run); err != nil {
		t.Fatalf("build %s: %v", target, err)
	}
}

// command returns a command of this host, with the environment of the prefix.
func (d *desktop) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = d.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + d.dir, "USER=" + account, "LANG=C.UTF-8",
		"WINEPREFIX=" + d.dir, "WINEDEBUG=-all", "WINEDLLOVERRIDES=mscoree,mshtml="} // no downloads of Mono and Gecko
	return cmd
}

// process is a Windows program that runs.
type process struct{ *peers.Process }

func (d *desktop) start(t *testing.T, args ...string) process {
	t.Helper()
	return process{peers.Start(t, d.command(t.Context(), "wine", args...))}
}

func startWithInput(t *testing.T, cmd *exec.Cmd) (process, io.WriteCloser) {
	t.Helper()
	input := kit.Must(cmd.StdinPipe())(t)
	return process{peers.Start(t, cmd)}, input
}

// expect runs a Windows program. See process.expect.
func (d *desktop) expect(t *testing.T, code int, text string, args ...string) string {
	t.Helper()
	return d.start(t, args...).expect(t, code, text)
}

// expect waits for the end of the program, checks its exit code and a part of its output, and returns the output.
func (p process) expect(t *testing.T, code int, text string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*harness.Timeout) // wineboot copies a whole system
	defer cancel()
	select {
	case <-p.Exited():
	case <-ctx.Done():
		t.Fatalf("%q does not end", p.Args[1:])
	}
	t.Logf("> %s\n%s", strings.Join(p.Args[1:], " "), p.Output())
	if got := p.ProcessState.ExitCode(); got != code || !strings.Contains(p.Output(), text) {
		t.Errorf("exit code %d, want %d and the text %q", got, code, text)
	}
	return p.Output()
}

// openedPage waits until a program has opened the default browser, and returns the URL.
func (d *desktop) openedPage(t *testing.T) string {
	t.Helper()
	var page []byte
	file := filepath.Join(d.dir, "browser.url")
	harness.Eventually(t, "the browser to open", func() (err error) {
		if page, err = os.ReadFile(file); err != nil {
			return err
		}
		return os.Remove(file)
	})
	return strings.TrimSpace(string(page))
}
