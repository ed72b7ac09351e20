// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

// checkTarget runs before each command. Commands inherit --socket and --agent, also those that do not talk to an agent.
// For these, checkTarget finds the agent's directory, or warns that the flag has no effect. That is not an error,
// because scripts pass --socket to every command.
func (a *app) checkTarget(c *cobra.Command, args []string) error {
	a.Running = c
	_, name, _ := strings.Cut(c.CommandPath(), " ")
	switch {
	case name == "reload", name == "upgrade", (name == "kill" || name == "connections") && a.Given("local") == "true":
		return a.followSocket(c, "run")
	case name == "audit verify":
		if a.Agent != "" {
			a.Warnf("--agent has no effect: this checks the audit log on this host, not on %s", a.Agent)
		}
		return a.followSocket(c, "dir")
	case !c.Flags().Changed("socket"):
	case c.Flags().Changed("agent") && c.Flag("agent").Value.String() != "":
		a.Warnf("--socket has no effect with --agent")
	case name == "doctor", name == "status" && len(args) == 0: // they also work without an agent
		if _, err := os.Stat(a.Socket); err != nil {
			a.Warnf("--socket has no effect: %v", err)
		}
	case name == "agent", name == "setup", name == "config check":
		a.Warnf("--socket has no effect on %s; set control_socket in the configuration", c.CommandPath())
	case !cli.Administers(c):
		a.Warnf("--socket has no effect on %s", c.CommandPath())
	}
	return nil
}

// followSocket sets the flag "run" or "dir" to the run directory or the audit trail of the agent that --socket or
// CURFEW_SOCKET names. A flag that the user has set wins.
func (a *app) followSocket(c *cobra.Command, flag string) error {
	flags := c.Flags()
	dir, trail := directoriesOf(a.Socket)
	if flag == "dir" {
		dir = trail
	}
	if dir == "" && resolve(a.Socket) == resolve(cli.DefaultSocket) {
		return nil // the default agent is stopped or older, and the flag's default fits it
	}
	for _, own := range []string{flag, "instance"} {
		if flags.Changed(own) {
			if flags.Changed("socket") && !sameFile(dir, c.Flag(own).Value.String()) {
				a.Warnf("--socket has no effect with --%s", own)
			}
			return nil
		}
	}
	switch {
	case dir != "":
		return flags.Set(flag, dir)
	case flags.Changed("socket"):
		a.started = true // the command line is valid
		failed := &cli.Hinted{
			Err: fmt.Errorf("can't find the directory of the agent that uses the socket %s", a.Socket),
			Hint: "specify it with --" + flag + "; the socket only identifies the directory while the agent is " +
				"running, and only if the socket is in its run directory",
		}
		if c.Name() == "kill" { // its code 1 means that no session matches
			failed.Code = cli.ExitLeft
		}
		return failed
	}
	a.Warnf("CURFEW_SOCKET has no effect: no agent was found for %s; using --%s %s", a.Socket, flag, c.Flag(flag).Value)
	return nil
}

// resolve follows the symbolic links in the part of a path that exists. A stopped agent has no socket.
func resolve(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if dir := filepath.Dir(path); dir != path {
		return filepath.Join(resolve(dir), filepath.Base(path))
	}
	return path
}

// sameFile reports whether two paths name one file that exists.
func sameFile(a, b string) bool {
	first, err1 := os.Stat(a)
	second, err2 := os.Stat(b)
	return err1 == nil && err2 == nil && os.SameFile(first, second)
}
