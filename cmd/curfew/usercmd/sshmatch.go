// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// sshLogin has the settings with which ssh logs in under an account. Tokens such as %h are those of ssh_config(5).
//
// The exported fields are for scripts, which may not know the remote user. Their certificate has all accounts.
type sshLogin struct {
	MatchExec       string `json:"match_exec"`   // gets the certificate
	AccountExec     string `json:"account_exec"` // succeeds if the certificate is for the remote user
	IdentityFile    string `json:"identity_file"`
	CertificateFile string `json:"certificate_file"`
	User            string `json:"user,omitempty"` // the user's only account

	prepareExec string // signs in if necessary, and succeeds if the user has accounts
	certifyExec string // gets a certificate if the remote user is one of them; empty without accounts
	accountFile string // has that certificate
}

// remoteUserTokens is the value of --account in ~/.ssh/config: the local user's ID, and the remote user.
//
// Paramiko reads the file before it knows the remote user, and has the local one for %r. It leaves %i as it is, which
// tells the command that the name means nothing.
const remoteUserTokens = unknownUID + ":%r"

const unknownUID = "%i"

// newSSHLogin returns the settings for a host, which can be %h.
func newSSHLogin(program string, agent *client.Agent, host string, services ...client.Access) *sshLogin {
	var users []string
	for _, s := range services {
		switch {
		case len(s.AccountNames()) == 1, s.UsualAccount != "": // these settings outlast a grant
			users = append(users, s.Account())
		case s.Accounts != nil:
			users = append(users, "")
		}
	}

	literal := strings.NewReplacer("%", "%%")
	path := func(file string) string { return literal.Replace(filepath.ToSlash(file)) }
	pathOfHost := func(file func(host string) string) string {
		return strings.Replace(path(file("\x00")), "\x00", host, 1)
	}
	address := literal.Replace(agent.Address.String())
	command := func(arguments ...string) string {
		return program + " ssh-certificate --agent " + quoteForMatch(address) + " " + strings.Join(arguments, " ") +
			matchRedirect()
	}

	// The ProxyCommand could sign in too, but ssh's ConnectTimeout would end it while the user is still in the browser.
	if len(users) == 0 {
		return &sshLogin{prepareExec: command("--only-login", quoteForMatch(host))}
	}

	l := &sshLogin{
		MatchExec:       command("--login --match", quoteForMatch(host)),
		AccountExec:     command("--stored-for", quoteForMatch(remoteUserTokens), quoteForMatch(host)),
		IdentityFile:    pathOfHost(agent.Store.SSHKeyPath),
		CertificateFile: pathOfHost(agent.Store.SSHCertificatePath),
	}

	l.prepareExec = command("--login --prepare", quoteForMatch(host), "--cached")
	l.certifyExec = command("--match --account="+quoteForMatch(remoteUserTokens), quoteForMatch(host), "--cached --login")
	tokens := strings.NewReplacer("\x00", host, "\x01", "%r")
	l.accountFile = tokens.Replace(path(agent.Store.SSHAccountCertificatePath("\x00", "\x01")))

	if len(slices.Compact(users)) == 1 {
		l.User = users[0]
	}
	return l
}

func (l *sshLogin) hasAccounts() bool { return l.certifyExec != "" }

// matchRedirect returns the end of each command for Match exec. It keeps the command from ssh's standard output.
//
// Only ssh for Windows hands that on. Under scp, sftp and ssh -J it is an overlapped pipe, which a Go program ties to
// its own completion port before main runs. Windows then refuses ssh's writes. Go leaves standard input alone.
func matchRedirect() string {
	if runtime.GOOS == "windows" {
		return " 1>&2" // unlike NUL, this also suits the shell of Git for Windows
	}
	return ""
}

// quoteForMatch quotes a word without double quotes, which ssh has around the whole command. See patternBlock for %h.
//
// Releases of ssh differ in how they read a backslash before a quote or a backslash. So printf makes those characters.
func quoteForMatch(word string) string {
	if runtime.GOOS == "windows" {
		return word
	}
	special := strings.NewReplacer(`'`, `'$(printf '\047')'`, `"`, `'$(printf '\042')'`, `\`, `'$(printf '\134')'`)
	return "'" + special.Replace(word) + "'"
}

// patternBlock is block for a command with %h.
func (l *sshLogin) patternBlock(patterns ...string) string {
	return l.block("host", withoutShellText(patterns...)...) // unlike originalhost, this tests the value of %h
}

// withoutShellText adds patterns that leave out the names that would not stay text in a shell. On Windows, that is
// cmd.exe, which knows no single quotes.
func withoutShellText(patterns ...string) []string {
	special := "'"
	if runtime.GOOS == "windows" {
		special = " &|<>^%()"
	}
	for _, c := range special {
		patterns = append(patterns, "!*"+string(c)+"*")
	}
	return patterns
}

// block returns the text for ~/.ssh/config. Its first part signs in, looks up the accounts, and sets the
// default user. The second applies only if it gets a certificate for the remote user, because any IdentityFile turns off
// the default identities of ssh. So other users of the host keep their keys.
func (l *sshLogin) block(criterion string, patterns ...string) string {
	quote := func(s string) string {
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(display.Clean(s)) + `"`
	}
	exec := func(command string) string {
		return ` exec "` + strings.ReplaceAll(display.Clean(command), `"`, `\"`) + `"`
	}
	match := "Match " + criterion + " " + quote(strings.Join(patterns, ","))

	fetch := []string{match + exec(l.prepareExec)}
	if !l.hasAccounts() {
		return fetch[0] + "\n"
	}
	if l.User != "" {
		fetch = append(fetch, "User "+quote(l.User))
	}

	use := []string{
		match + " user " + quote(strings.Join(withoutShellText("*"), ",")) + exec(l.certifyExec),
		"IdentityFile " + quote(l.IdentityFile),
		"CertificateFile " + quote(l.accountFile),
		"IdentitiesOnly yes", // the keys of ssh-agent would use up the server's MaxAuthTries
		"AddKeysToAgent no",  // there, the key would outlast its session
	}
	return strings.Join(fetch, "\n    ") + "\n" + strings.Join(use, "\n    ") + "\n"
}
