// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// suggestion matches a command in a hint. It stands in backticks, or between a colon and a semicolon or the end.
// The words "there" or "on ..." beside it say that it is for another host.
var suggestion = lazy.Regexp("(" + phrase.ThereWith + "|" + phrase.OnThatNode + ")?(: |`)" +
	`(curfew (?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|[^;\n"'` + "`])+)(`" + phrase.There + "|`" + phrase.On + "|`)?")

// beforeDashes matches a command up to the first "--" that is not in quotes.
var beforeDashes = lazy.Regexp(`^((?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|[^"'\\])*?) -- `)

// Aim makes the commands in a hint reach the same agent as the running command. Agents cannot do that for their own
// hints, because they do not know how the user has named them.
func (a *App) Aim(hint string) string {
	if InPod() {
		hint = strings.ReplaceAll(hint, phrase.AgentLog, "kubectl logs POD")
	}
	return suggestion().ReplaceAllStringFunc(hint, func(match string) string {
		parts := suggestion().FindStringSubmatch(match)
		elsewhere, before, command, after := parts[1], parts[2], parts[3], parts[4]
		if a.Running == nil || elsewhere != "" || len(after) > 1 {
			return match
		}

		end := len(command)
		if found := beforeDashes().FindStringSubmatch(command); found != nil {
			end = len(found[1])
		}
		return before + command[:end] + a.targetFor(strings.Fields(command)[1:]) + command[end:] + after
	})
}

// InPod reports whether this process runs in Kubernetes, which sets the variable in each container.
func InPod() bool { return os.Getenv("KUBERNETES_SERVICE_HOST") != "" }

// targetFor returns what a suggested command needs to reach the agent of the running one, with a space before it.
func (a *App) targetFor(words []string) string {
	c, args, err := a.Running.Root().Find(words)
	if err != nil || slices.Contains(args, "--agent") {
		return ""
	}
	host := a.Given("agent")
	if a.Running.Name() == "login" {
		host = a.Running.Flags().Arg(0)
	}
	socket, run := Option("socket", a.Given("socket")), Option("run", a.Given("run"))
	switch name := c.Name(); {
	case name == "login" && host != "" && (len(args) == 0 || strings.HasPrefix(args[0], "-")):
		return " " + shell.Quote(host)
	case name == "agent" && socket != "":
		return " --config FILE" // only the operator knows which one has this socket
	case name == "setup":
		return Option("config", a.Given("config"))
	case name == "reload", name == "upgrade":
		return cmp.Or(run, socket)
	case slices.Contains(args, "--local"):
		return cmp.Or(run+Option("instance", a.Given("instance")), socket)
	case host != "" && c.Flag("agent") != nil:
		return Option("agent", host)
	case Administers(c), name == "doctor", name == "status":
		return cmp.Or(socket, Option("socket", socketOf(a.Given("run"))))
	}
	return ""
}

// Given returns the value of a flag of the running command, if it is set.
func (a *App) Given(flag string) string {
	if a.Running == nil || !a.Running.Flags().Changed(flag) {
		return ""
	}
	return a.Running.Flag(flag).Value.String()
}

// Option returns a flag and its quoted value with a space before them, or nothing if the value is empty.
func Option(flag, value string) string {
	if value == "" {
		return ""
	}
	return " --" + flag + " " + shell.Quote(value)
}
