// SPDX-License-Identifier: Apache-2.0

package main

import (
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/cmd/client"
	"github.com/curfew-proxy/curfew/cmd/text"
)

// sshLogin has the settings with which ssh logs in under an account. Tokens such as %h are those of ssh_config(5).
type sshLogin struct {
	MatchExec       string `json:"match_exec"`
	IdentityFile    string `json:"identity_file"`
	CertificateFile string `json:"certificate_file"`
	User            string `json:"user,omitempty"` // the user's only account
}

// newSSHLogin returns the settings for a host, which can be %h, or nil if none of its services has accounts.
func newSSHLogin(agent *client.Agent, host string, services ...client.Access) *sshLogin {
	var users []string
	for _, s := range services {
		switch {
		case len(s.AccountNames()) == 1:
			users = append(users, s.Account())
		case s.Accounts != nil:
			users = append(users, "")
		}
	}
	if len(users) == 0 {
		return nil
	}
	literal := strings.NewReplacer("%", "%%")
	path := func(file string) string { return literal.Replace(filepath.ToSlash(file)) }
	l := &sshLogin{
		MatchExec: "curfew ssh-certificate --agent " + quoteForMatch(literal.Replace(agent.Address.String())) +
			" --login --match " + quoteForMatch(host),
		IdentityFile:    path(agent.Store.Path(client.KeyFile)),
		CertificateFile: strings.Replace(path(agent.Store.SSHCertificatePath("\x00")), "\x00", host, 1),
	}
	if len(slices.Compact(users)) == 1 {
		l.User = users[0]
	}
	return l
}

// quoteForMatch quotes a word without double quotes, which ssh has around the whole command. See patternBlock for %h.
func quoteForMatch(word string) string {
	if runtime.GOOS == "windows" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// patternBlock is block for a command with %h. It leaves out the host names that would not stay text in a shell. On
// Windows, that is cmd.exe, which knows no single quotes.
func (l *sshLogin) patternBlock(patterns ...string) string {
	special := "'"
	if runtime.GOOS == "windows" {
		special = " &|<>^%()"
	}
	for _, c := range special {
		patterns = append(patterns, "!*"+string(c)+"*")
	}
	return l.block("host", patterns...) // unlike originalhost, this tests the value of %h
}

// block returns the text for ~/.ssh/config, or nothing if l is nil. The settings apply only if the command has stored
// a certificate. Otherwise ssh keeps its default identities.
func (l *sshLogin) block(criterion string, patterns ...string) string {
	if l == nil {
		return ""
	}
	quote := func(s string) string {
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text.Clean(s)) + `"`
	}
	lines := []string{
		"Match " + criterion + " " + quote(strings.Join(patterns, ",")) + " exec " + quote(l.MatchExec),
		"IdentityFile " + quote(l.IdentityFile),
		"CertificateFile " + quote(l.CertificateFile),
		"IdentitiesOnly yes", // the keys of ssh-agent would use up the server's MaxAuthTries
		"AddKeysToAgent no",  // there, the key would outlast its session
	}
	if l.User != "" {
		lines = append(lines, "User "+quote(l.User))
	}
	return strings.Join(lines, "\n    ") + "\n"
}
