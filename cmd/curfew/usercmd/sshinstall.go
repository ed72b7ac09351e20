// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/client/sshinclude"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// sshSetupReport is the JSON of ssh-config --install and --remove.
type sshSetupReport struct {
	DryRun  bool        `json:"dry_run"`
	Changes []sshChange `json:"changes"`
	Hosts   []string    `json:"hosts,omitempty"`
}

// sshChange is a change of one file.
type sshChange struct {
	Action sshAction `json:"action"`
	File   string    `json:"file"`

	apply func() error
}

type sshAction string

const (
	sshWrite         sshAction = "write"
	sshDelete        sshAction = "delete"
	sshAddInclude    sshAction = "add_include"
	sshRemoveInclude sshAction = "remove_include"
)

// sshActionTexts has the words for each action: after it is done, and in a dry run.
var sshActionTexts = map[sshAction]struct{ done, planned string }{
	sshWrite:         {"wrote", "would write"},
	sshDelete:        {"deleted", "would delete"},
	sshAddInclude:    {`added "` + sshinclude.Line + `" to`, `would add "` + sshinclude.Line + `" to`},
	sshRemoveInclude: {"removed the Include from", "would remove the Include from"},
}

func (a *app) installSSHConfig(ctx context.Context, agent *client.Agent, dryRun bool) error {
	agent, err := a.UserAgent(ctx, agent.Address.String()) // the names must not depend on the member that was named
	if err != nil {
		return err
	}
	list, err := sshAccess(ctx, agent)
	if err != nil {
		return err
	}
	return a.installSSHFile(agent, list, dryRun)
}

func (a *app) installSSHFile(agent *client.Agent, list []client.Access, dryRun bool) error {
	if len(sshServices(list)) == 0 {
		return errNoSSHServices
	}
	dir, err := sshDir()
	if err != nil {
		return err
	}
	configPath := filepath.Join(dir, "config")
	config, err := sshinclude.Read(configPath)
	if err != nil {
		return cli.Hint(err, "make sure it's a file that you can read, then try again")
	}
	old, err := readSSHFile(sshFilePath(dir, agent.Address))
	if err != nil {
		return cli.Hint(err, "move it somewhere else, then try again")
	}
	if old.content != "" && !old.installed() {
		return cli.Hint(fmt.Errorf("%s was not written by Curfew", old.path), "move it somewhere else, then try again")
	}

	if dryRun {
		agent = agent.WithoutClaims()
	}
	file, err := old.updated(agent, list, nil, a.Err)
	if err != nil {
		return err
	}
	report := sshSetupReport{DryRun: dryRun, Hosts: file.hosts()}
	if file != old {
		report.Changes = append(report.Changes, sshChange{sshWrite, file.path, file.write})
	}
	var byHand error // the user's file stays as it is, but the other one is still of use
	if !config.Includes() {
		if err := config.CheckWritable(); err != nil {
			byHand = cli.Hint(err, "wherever you manage that file, add this as its first line: %s", sshinclude.Line)
		} else {
			report.Changes = append(report.Changes, sshChange{sshAddInclude, configPath, config.Add})
		}
	}

	if err := a.applySSHChanges(report, file.path+" is up to date"); err != nil || byHand != nil {
		return cmp.Or(err, byHand)
	}
	a.warnOfOverlaps(config, report.Hosts)
	a.warnOfIncluded(config, file)
	a.warnIfUnread(config, configPath)
	if a.JSON() || dryRun {
		return nil
	}
	_, err = fmt.Fprintf(a.Out, "names for ssh: %s\n", display.Clean(listing.FirstFew(report.Hosts, ", ")))
	return err
}

// warnIfUnread warns if ssh will not read the user's file.
func (a *app) warnIfUnread(config *sshinclude.Config, path string) {
	if runtime.GOOS == "windows" {
		return
	}
	if config.HasByteOrderMark() {
		a.Warnf("%s starts with a byte order mark, which ssh rejects; save it as UTF-8 without one", path)
	}

	account, err := user.Current()
	if err != nil {
		return
	}
	ofSSH := filepath.Join(account.HomeDir, ".ssh", "config")
	read, readErr := os.Stat(ofSSH)
	written, writtenErr := os.Stat(path)
	if ofSSH != path && (readErr != nil || writtenErr != nil || !os.SameFile(read, written)) {
		a.Warnf("ssh ignores $HOME and reads %s; run it with -F %s", ofSSH, path)
	}
}

// removeSSHConfig removes the file of one agent, or of all if host is empty. The Include goes with the last file. It
// needs no session, and asks no agent.
func (a *app) removeSSHConfig(host string, dryRun bool) error {
	dir, err := sshDir()
	if err != nil {
		return err
	}
	var only string
	if host != "" {
		home, _ := client.Home() // without one, no agent is known
		address, err := client.KnownAddress(home, host)
		if err != nil {
			return cli.Usage("%w", err)
		}
		only = sshFilePath(dir, address)
	}

	report := sshSetupReport{DryRun: dryRun}
	own := filepath.Join(dir, sshinclude.Dir)
	entries, _ := os.ReadDir(own) // without the directory, there are none
	var kept []string
	for _, entry := range entries {
		file, _ := readSSHFile(filepath.Join(own, entry.Name())) // what cannot be read is not ours
		switch {
		case !strings.HasSuffix(file.path, sshinclude.Suffix):
		case file.installed() && (only == "" || file.path == only):
			report.Changes = append(report.Changes, sshChange{sshDelete, file.path, file.remove})
		case file.installed():
			kept = append(kept, entry.Name())
		}
	}
	if len(report.Changes) == 0 && len(kept) > 0 {
		return cli.Hint(fmt.Errorf("no SSH settings are installed for %s", host), "%s contains: %s", own, strings.Join(kept, ", "))
	}

	configPath := filepath.Join(dir, "config")
	config, byHand := sshinclude.Read(configPath)
	if byHand == nil && len(kept) == 0 && config.HasOwnLines() {
		byHand = config.CheckWritable()
		if byHand == nil {
			report.Changes = append(report.Changes, sshChange{sshRemoveInclude, configPath, config.Remove})
		}
	}
	if err := a.applySSHChanges(report, "no SSH settings are installed"); err != nil || byHand == nil {
		return err
	}
	return cli.Hint(byHand, "this line no longer has any effect, so you can delete it: %s", sshinclude.Line)
}

// applySSHChanges makes the changes of a report, unless it is a dry run, and prints those that it has made. Nothing is
// the text for a report without changes.
func (a *app) applySSHChanges(report sshSetupReport, nothing string) (failed error) {
	planned := report.Changes
	report.Changes = []sshChange{}
	for _, change := range planned {
		words := sshActionTexts[change.Action].planned
		if !report.DryRun {
			words = sshActionTexts[change.Action].done
			failed = change.apply()
		}
		if failed != nil {
			failed = cli.Hint(failed, "fix that, then try again")
			break
		}
		report.Changes = append(report.Changes, change)
		if !a.JSON() {
			fmt.Fprintln(a.Out, words, display.Clean(change.File))
		}
	}

	if a.JSON() {
		return cmp.Or(failed, a.PrintJSON(report))
	}
	if len(planned) == 0 {
		fmt.Fprintln(a.Out, display.Clean(nothing))
	}
	return failed
}
