// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/shell"

// LocalCommand returns the command that repeats a kill on one host, without its agent. It never selects more than r.
func (r KillRequest) LocalCommand() string {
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

func option(flag, value string) string {
	if value == "" {
		return ""
	}
	return " --" + flag + " " + shell.Quote(value)
}
