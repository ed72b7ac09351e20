// SPDX-License-Identifier: Apache-2.0

// Package sshinclude adds one Include line to a user's ~/.ssh/config and removes it again. It leaves every other byte
// of that file unchanged, and is unaware of what the included files contain. It also finds the host names that the user
// already uses.
package sshinclude

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Dir is the directory of the included files, in ~/.ssh. Their names end with Suffix.
const (
	Dir    = "curfew"
	Suffix = ".conf"
)

// Line is the Include. Its path is relative to ~/.ssh, so it needs no quotes, and means the same on each computer and
// to each ssh for Windows.
const Line = "Include " + pattern

const pattern = Dir + "/*" + Suffix

// One of these comments stands above a Line that this package has added.
const (
	addedComment   = "# Added by curfew ssh-config --install. To undo it: curfew ssh-config --remove"
	createdComment = "# Created by curfew ssh-config --install. To undo it: curfew ssh-config --remove"
)

const byteOrderMark = "\ufeff"

var ownLines = lazy.Regexp(`(?m)^(` + regexp.QuoteMeta(addedComment) + `|` + regexp.QuoteMeta(createdComment) +
	`)\r?\n(` + regexp.QuoteMeta(Line) + `(\r?\n|\z))?`)

// setting is a line with a keyword.
type setting struct {
	number  int    // the first is 1
	keyword string // in lower case
	values  []string
}

var (
	settingLine  = lazy.Regexp(`^\s*(\w+)[\s=]+(.*)`)
	settingValue = lazy.Regexp(`"[^"]*"|'[^']*'|\S+`)
)

// settings returns the lines of a file that ssh reads.
func settings(content string) (list []setting) {
	for i, line := range strings.Split(strings.TrimPrefix(content, byteOrderMark), "\n") {
		parts := settingLine().FindStringSubmatch(line)
		if parts == nil {
			continue
		}
		s := setting{number: i + 1, keyword: strings.ToLower(parts[1])}
		for _, value := range settingValue().FindAllString(parts[2], -1) {
			if strings.HasPrefix(value, "#") {
				break
			}
			s.values = append(s.values, strings.Trim(value, `"'`))
		}
		list = append(list, s)
	}
	return list
}

func (s setting) beginsBlock() bool { return s.keyword == "host" || s.keyword == "match" }

// includes reports whether a file has the Include for all hosts. Its user may have written or moved it.
func includes(content string) bool {
	isOurs := func(value string) bool { return value == pattern || strings.HasSuffix(value, "/.ssh/"+pattern) }
	allHosts := true
	for _, s := range settings(content) {
		if s.beginsBlock() {
			block := s.keyword + " " + strings.ToLower(strings.Join(s.values, " "))
			allHosts = block == "host *" || block == "match all"
		}
		if s.keyword == "include" && allHosts && slices.ContainsFunc(s.values, isOurs) {
			return true
		}
	}
	return false
}

// withInclude returns a file with the Include at its top, unless it has one that works.
func withInclude(content string, exists bool) string {
	if includes(content) {
		return content
	}

	comment := addedComment
	if !exists {
		comment = createdComment
	}
	end := "\n"
	if first, _, _ := strings.Cut(content, "\n"); strings.HasSuffix(first, "\r") {
		end = "\r\n"
	}
	mark, rest := cutMark(withoutInclude(content))
	return mark + comment + end + Line + end + rest
}

// withoutInclude returns a file without the lines that withInclude has added.
func withoutInclude(content string) string {
	mark, rest := cutMark(content)
	return mark + ownLines().ReplaceAllString(rest, "")
}

func cutMark(content string) (mark, rest string) {
	if rest, found := strings.CutPrefix(content, byteOrderMark); found {
		return byteOrderMark, rest
	}
	return "", content
}

// Overlap is a line of the user's file about a host that the included files also have.
type Overlap struct {
	Number  int    // of the line
	Host    string // as the included files name it
	Earlier bool   // the line is from the output of curfew ssh-config
}

// Overlaps returns the first line for each of some hosts that says how to reach it, or as whom. It leaves out the lines
// above the Include, which win, and the blocks for all hosts, which are meant as defaults. It also leaves out a User
// that applies, because the included files have none.
func (c *Config) Overlaps(hosts []string, userApplies func(host string) bool) (list []Overlap) {
	all := settings(c.content)
	include := slices.IndexFunc(all, func(s setting) bool {
		isOurs := func(value string) bool { return strings.HasSuffix(value, pattern) }
		return s.keyword == "include" && slices.ContainsFunc(s.values, isOurs)
	})

	for _, host := range hosts {
		applies := false
		for _, s := range all[include+1:] {
			if s.beginsBlock() {
				applies = s.keyword == "host" && names(s.values, host)
			}
			if applies && s.keyword == "user" && userApplies(host) {
				continue
			}
			if applies && slices.Contains([]string{"user", "hostname", "proxycommand", "proxyjump"}, s.keyword) {
				earlier := slices.Equal(s.values[:min(len(s.values), 2)], []string{"curfew", "connect"})
				list = append(list, Overlap{s.number, host, earlier})
				break
			}
		}
	}
	return list
}

// names reports whether the patterns of a Host line match a host by more than a single star.
func names(patterns []string, host string) (found bool) {
	for _, p := range patterns {
		p, negated := strings.CutPrefix(p, "!")
		matches, _ := path.Match(p, host) // a bad pattern matches nothing
		if matches && negated {
			return false
		}
		found = found || matches && p != "*"
	}
	return found
}
