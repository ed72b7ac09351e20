// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// LocalCommand returns the command that repeats a kill on one host, without its agent. It never selects more than r,
// except that the kernel knows no issuers.
func (r KillRequest) LocalCommand() string {
	r.Issuer = ""
	r.Reason = session.CleanMessage(r.Reason)

	var command string
	switch {
	case r.All:
		command = "curfew kill --local --all"
	case !r.Plain():
		command = "curfew kill --local --subject NAME" // the kernel knows no groups, services or expressions
	case r.Session != "":
		command = "curfew kill --local " + shell.Quote(r.Session) + option("subject", r.Subject)
	default:
		command = "curfew kill --local --subject " + shell.Quote(r.Subject)
	}

	if r.DryRun {
		command += " --dry-run"
	}
	return command + option("reason", r.Reason)
}

// LockCommand returns the command that makes the same lock as r.
func (r KillRequest) LockCommand() string {
	var command string
	switch {
	case r.Session != "":
		command = "curfew kill --lock " + shell.Quote(r.Session)
	case r.Group != "":
		command = "curfew kill --lock --group " + shell.Quote(r.Group)
	default:
		command = "curfew kill --lock --subject " + shell.Quote(r.Subject)
	}

	r.Reason = session.CleanMessage(r.Reason)
	if r.Session == "" && r.Reason != "" { // the shorter form needs one
		command = strings.Replace(command, "kill --lock", "lock", 1)
	}
	if r.LockFor > 0 {
		command += option("for", r.LockFor.Duration().String())
	}
	return command + option("reason", r.Reason)
}

// forLockedPerson puts the person in the place of the session, if r has made a lock by session. The lock covers all of
// the person's sessions, and another node may not know that one.
func (r KillRequest) forLockedPerson(lock *Lock) KillRequest {
	r.Lock = r.Lock || lock != nil // a kill can lock without being asked to
	if r.Session == "" || lock == nil || len(lock.Users) == 0 {
		return r
	}

	r.Session = ""
	r.Subject = lock.Users[0].Subject
	return r
}

// subjectLegend returns the beginning of a hint, which says who is behind a subject that the administrator didn't type.
// The commands keep the subject, because another node may know the user under other names.
func (r KillRequest) subjectLegend(res KillResult) string {
	if r.Issuer == "" && r.Session == "" {
		return ""
	}

	subject := r.forLockedPerson(res.Lock).Subject
	for _, p := range res.People {
		name := cmp.Or(p.Email, p.UncheckedEmail, p.UserName)
		if p.Subject == subject && name != "" && name != subject {
			return shell.Quote(subject) + " signed in as " + shell.Quote(name) + "; "
		}
	}
	return ""
}

func option(flag, value string) string {
	if value == "" {
		return ""
	}
	return " --" + flag + " " + shell.Quote(value)
}
