// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/shell"

// LocalCommand returns the command that repeats a kill on one host, without its agent. It never selects more than r.
func (r KillRequest) LocalCommand() string {
	command := "curfew kill --local"
	switch {
	case r.All:
		command += " --all"
	case !r.Plain():
		command += " --subject NAME" // the kernel knows no groups, services or expressions
	case r.Session != "":
		command += " " + shell.Quote(r.Session) + option("subject", r.Subject)
	default:
		command += " --subject " + shell.Quote(r.Subject)
	}

	if r.DryRun {
		command += " --dry-run"
	}
	return command + option("reason", r.Reason)
}

func option(flag, value string) string {
	if value == "" {
		return ""
	}
	return " --" + flag + " " + shell.Quote(value)
}
