// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/client/sshinclude"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// sshFileMark begins each file of ssh-config --install. Files without it are never replaced or removed.
const sshFileMark = "# Written by curfew ssh-config --install."

const sshFileHeader = sshFileMark + ` Each sign-in replaces this file.
# Put your own settings into ~/.ssh/config.
# Program: %q

`

// sshFileFooter ends the last block for programs that read an included file as a part of the user's. OpenSSH needs none.
const sshFileFooter = "\nHost *\n"

var sshFileProgram = lazy.Regexp(`(?m)^# Program: (".*")`)

// sshRefreshTimeout limits the time that the file adds to a sign-in.
const sshRefreshTimeout = 5 * time.Second

// sshFile is the file with the SSH settings for one agent.
type sshFile struct {
	path    string
	content string // empty if the file is missing
}

// sshDir returns ~/.ssh.
func sshDir() (string, error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("find your home directory: %w", err)
	}
	return filepath.Join(home, ".ssh"), nil
}

// sshFilePath returns the path of an agent's file. It has the name of the agent's store.
func sshFilePath(dir string, agent client.Address) string {
	return filepath.Join(dir, sshinclude.Dir, filepath.Base(client.OpenStore("", agent).Path(""))+sshinclude.Suffix)
}

func readSSHFile(path string) (sshFile, error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return sshFile{path, string(content)}, err
}

// installedSSHFile returns an agent's file. It is empty if it cannot be read.
func installedSSHFile(agent client.Address) sshFile {
	dir, err := sshDir()
	if err != nil {
		return sshFile{}
	}

	file, _ := readSSHFile(sshFilePath(dir, agent))
	return file
}

func (f sshFile) installed() bool { return strings.HasPrefix(f.content, sshFileMark) }

// program returns the path of the program that the file runs, or "".
func (f sshFile) program() string {
	line := sshFileProgram().FindStringSubmatch(f.content)
	if line == nil {
		return ""
	}
	path, _ := strconv.Unquote(line[1]) // empty after an error
	return path
}

// hosts returns the names and patterns that lead to the agent.
func (f sshFile) hosts() (names []string) {
	for line := range strings.Lines(f.content) {
		if rest, found := strings.CutPrefix(line, "Host "); found {
			names = append(names, strings.Fields(rest)...)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "*" || strings.Contains(name, "!") })
}

var sshFileMatchExec = lazy.Regexp(`(?m)^Match \w+ "([^"]*)" exec `)

// hostsWithAccounts returns the names and patterns for which ssh gets a certificate.
func (f sshFile) hostsWithAccounts() (names []string) {
	for _, line := range sshFileMatchExec().FindAllStringSubmatch(f.content, -1) {
		names = append(names, strings.Split(line[1], ",")...)
	}
	return names
}

// updated returns the file as it should be now. It has no hosts if the user may use no SSH services. It leaves out
// the withheld short names and patterns.
func (f sshFile) updated(agent *client.Agent, list []client.Access, withheld map[string]bool,
	warnings io.Writer) (sshFile, error) {
	path, err := programPath(f.program())
	if err != nil {
		return f, err
	}

	var content strings.Builder
	printer := &app{App: &cli.App{Out: &content, Err: warnings}}
	program := sshProgram(path)
	if program == "" {
		program = programOnPath
		printer.Warnf("ssh can't run %q by its full path, so it will look for curfew in your PATH", path)
	}

	fmt.Fprintf(&content, sshFileHeader, path)
	hosts, err := printer.sshHosts(program, agent, list, withheld)
	if err == nil {
		err = printer.printSSHBlocks(program, agent, list, hosts, withheld)
	}
	return sshFile{f.path, content.String() + sshFileFooter}, err
}

func (f sshFile) write() error {
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return err
	}
	if err := atomicfile.Write(f.path, []byte(f.content)); err != nil {
		return fmt.Errorf("write %s: %w", f.path, err)
	}
	return nil
}

// remove also removes the directory with its last file.
func (f sshFile) remove() error {
	if err := os.Remove(f.path); err != nil {
		return err
	}
	if dir, err := os.Lstat(filepath.Dir(f.path)); err == nil && dir.IsDir() {
		_ = os.Remove(filepath.Dir(f.path)) // fails unless it is empty
	}
	return nil
}

// refreshSSHFile runs after each sign-in. It changes only a file that is installed. It never writes to standard output,
// which can be a tunnel.
func (a *app) refreshSSHFile(ctx context.Context, address client.Address) {
	dir, err := sshDir()
	if err != nil {
		return
	}
	old, err := readSSHFile(sshFilePath(dir, address))
	if err != nil || !old.installed() {
		return
	}

	ctx, cancel := stall.WithHTTPTimeout(ctx, sshRefreshTimeout)
	defer cancel()
	now, err := a.rewriteSSHFile(ctx, address, old)
	if err != nil {
		a.Warnf("couldn't update your SSH settings: %v; to try again: curfew ssh-config --install --agent %s", err,
			shell.Quote(address.String()))
		return
	}

	before := old.hosts()
	added := slices.DeleteFunc(now.hosts(), func(host string) bool { return slices.Contains(before, host) })
	if len(added) == 0 {
		return
	}
	fmt.Fprintf(a.Err, "note: new names for ssh: %s\n", display.Clean(listing.FirstFew(added, ", ")))
	if config, err := sshinclude.Read(filepath.Join(dir, "config")); err == nil {
		a.warnOfOverlaps(config, added)
	}
}

func (a *app) rewriteSSHFile(ctx context.Context, address client.Address, old sshFile) (sshFile, error) {
	agent, err := a.UserAgent(ctx, address.String())
	if err != nil {
		return old, err
	}
	list, err := sshAccess(ctx, agent)
	if err != nil {
		return old, err
	}

	return a.updateSSHFile(ctx, agent, list, old)
}

func (a *app) updateSSHFile(ctx context.Context, agent *client.Agent, list []client.Access,
	old sshFile) (sshFile, error) {
	update := sshUpdate{agent: agent, before: old.hosts(), own: old.ownSettings()}
	list = update.plan(ctx, list)
	for _, note := range update.notes {
		fmt.Fprintln(a.Err, "note:", display.Clean(note))
	}

	now, err := old.updated(agent, list, update.withheld, io.Discard) // --install has shown the warnings
	if err != nil || now == old {
		return old, err
	}
	return now, now.write()
}

// ownSettings returns what ssh knows without this file.
func (f sshFile) ownSettings() *sshinclude.Own {
	return sshinclude.ReadOwn(filepath.Dir(filepath.Dir(f.path)), f.path)
}

// warnOfIncluded is warnOfOverlaps for the other files that the user's settings include.
func (a *app) warnOfIncluded(config *sshinclude.Config, file sshFile) {
	own := file.ownSettings()
	for _, host := range file.hosts() {
		isOwnHost := !strings.Contains(host, "*") && own.Mention(host) != ""
		if place := own.Route(host); isOwnHost && place != "" && config.Overlaps([]string{host}, ownUserApplies) == nil {
			a.Warnf("%s also applies to %s; see docs/reference/client.md#custom-ssh-settings", place, host)
		}
	}
}

// ownUserApplies reports whether the user's own settings choose among the accounts of a host.
func ownUserApplies(host string) bool { return len(allSSHSettings().LaterUsers(host)) > 0 }

// allSSHSettings returns the user's settings together with Curfew's. They are empty if she has no home directory.
func allSSHSettings() *sshinclude.Own {
	dir, err := sshDir()
	if err != nil {
		return new(sshinclude.Own)
	}
	return sshinclude.ReadOwn(dir, "")
}

// warnOfOverlaps names the user's own lines that lose against the included files.
func (a *app) warnOfOverlaps(config *sshinclude.Config, hosts []string) {
	var earlier []string
	warned := map[int]bool{}
	for _, o := range config.Overlaps(hosts, ownUserApplies) {
		switch {
		case warned[o.Number]:
		case o.Earlier:
			earlier = append(earlier, strconv.Itoa(o.Number))
		default:
			a.Warnf("line %d of ~/.ssh/config also applies to %s, but Curfew's settings take precedence; "+
				"see docs/reference/client.md#custom-ssh-settings", o.Number, o.Host)
		}
		warned[o.Number] = true
	}
	if len(earlier) > 0 {
		a.Warnf("~/.ssh/config still contains old output from curfew ssh-config, around line %s; "+
			"delete those blocks, because they aren't kept up to date", listing.FirstFew(earlier, ", "))
	}
}
