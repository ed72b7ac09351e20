// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Lines of a help text.
var (
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +[A-Z]`)
	flagLine    = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[a-z0-9-]+)( [^ ]+)?  `)
	aliasLine   = regexp.MustCompile(`\nAliases:\n  (.*)`)
)

// commandsOf lists the commands and flags of a program, such as "curfew kill --reason VALUE". Its help does not show
// hidden ones, so commandsOf also tries those in known.
func commandsOf(t *testing.T, program string, known []string) (list []string) {
	help := func(line string) (string, bool) {
		out, err := exec.CommandContext(t.Context(), program, append(strings.Fields(line)[1:], "--help")...).Output()
		_, usage, _ := strings.Cut(string(out), "Usage:")
		return usage, err == nil
	}
	var visit func(command string)
	visit = func(command string) {
		usage, _ := help(command)
		if !strings.HasPrefix(strings.ReplaceAll(usage, "\n", " "), "   "+command+" ") {
			return // the help of the command above
		}
		list = append(append(list, command), describe(command, usage)...)
		for _, m := range commandLine.FindAllStringSubmatch(usage, -1) {
			visit(command + " " + m[1])
		}
	}
	visit("curfew")
	for _, entry := range known { // sorted, so a command comes before its flags
		command, _, isFlag := strings.Cut(entry, " -")
		switch {
		case slices.Contains(list, entry):
		case !isFlag:
			visit(entry)
		case slices.Contains(list, command) && !slices.Contains(list, entry+" VALUE"):
			if _, ok := help(strings.Replace(entry, " VALUE", "=0", 1)); ok {
				list = append(list, entry)
			}
		}
	}
	return list
}

// describe returns the flags and aliases in the help of a command.
func describe(command, usage string) (list []string) {
	for _, m := range flagLine.FindAllStringSubmatch(usage, -1) {
		for _, name := range m[1:3] {
			switch {
			case name == "" || m[2] == "--help":
			case m[3] == "":
				list = append(list, command+" "+name)
			default:
				list = append(list, command+" "+name+" VALUE")
			}
		}
	}
	if m := aliasLine.FindStringSubmatch(usage); m != nil {
		for _, alias := range strings.Split(m[1], ", ")[1:] {
			list = append(list, command[:strings.LastIndex(command, " ")+1]+alias)
		}
	}
	return list
}
