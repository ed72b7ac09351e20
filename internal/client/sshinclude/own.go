// SPDX-License-Identifier: Apache-2.0

package sshinclude

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// maxFiles limits the files that ReadOwn reads. They can include each other.
const maxFiles = 1000

// Own is what ssh knows without one of the included files: the user's and the system's settings, and the known hosts.
// It runs none of their commands, and takes each condition that it cannot judge for true.
type Own struct {
	dir   string // ~/.ssh
	skip  string
	files int
	lines []ownLine
}

// ownLine is a setting with its place.
type ownLine struct {
	setting
	file  string
	hosts []string // the patterns of its block, in lower case
	ours  bool     // its block gets a certificate from Curfew
	maybe bool     // its block has further conditions
}

// ReadOwn reads the settings in dir, which is ~/.ssh, and those of the system, with all included files but skip. Files
// that it cannot read mean nothing to ssh either.
func ReadOwn(dir, skip string) *Own {
	o := &Own{dir: dir, skip: skip}
	o.read(filepath.Join(dir, "config"), dir, []string{"*"}, false)
	o.read(filepath.Join(systemDir(), "ssh_config"), systemDir(), []string{"*"}, false)
	return o
}

func systemDir() string {
	if runtime.GOOS == "windows" {
		return filepath.Join(os.Getenv("ProgramData"), "ssh")
	}
	return "/etc/ssh"
}

// read takes the patterns of the block that includes the file, and whether that block has further conditions.
func (o *Own) read(file, base string, hosts []string, conditional bool) {
	if file == o.skip || o.files >= maxFiles {
		return
	}
	o.files++

	var ours bool
	maybe := conditional
	for _, s := range settings(readRegular(file)) {
		switch {
		case s.beginsBlock():
			hosts = s.hostPatterns()
			ours = strings.Contains(strings.Join(s.values, " "), " ssh-certificate --agent ")
			maybe = conditional || s.hasConditions()
		case s.keyword == "include":
			for _, included := range o.find(base, s.values) {
				o.read(included, base, hosts, maybe)
			}
		default:
			o.lines = append(o.lines, ownLine{s, file, hosts, ours, maybe})
		}
	}
}

// readRegular returns the content of a file, or "". A device or a pipe could hold up a sign-in.
func readRegular(file string) string {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	content, _ := os.ReadFile(file) // empty after an error
	return string(content)
}

// find returns the files that some paths of a setting can mean.
func (o *Own) find(base string, paths []string) (files []string) {
	home := filepath.Dir(o.dir)
	tokens := strings.NewReplacer("%%", "%", "%d", home, "%h", "*", "%k", "*", "%n", "*", "%r", "*", "%u", "*",
		"%i", "*", "%l", "*", "%L", "*", "%p", "*")

	for _, path := range paths {
		path = tokens.Replace(os.ExpandEnv(path))
		if rest, found := strings.CutPrefix(path, "~"); found {
			path = home + rest
		} else if !filepath.IsAbs(path) {
			path = filepath.Join(base, path)
		}
		matches, _ := filepath.Glob(filepath.Clean(path)) // a bad pattern matches nothing
		files = append(files, matches...)
	}
	return files
}

// hostPatterns returns the hosts to which the block of a Host or Match line can apply.
func (s setting) hostPatterns() []string {
	// A quoted value can have spaces, as in Curfew's patterns for Windows.
	words := strings.FieldsFunc(strings.ToLower(strings.Join(s.values, "=")), func(r rune) bool { return r == '=' })
	if s.keyword == "host" {
		return words
	}

	i := slices.IndexFunc(words, func(word string) bool { return word == "host" || word == "originalhost" })
	if i < 0 || i+1 == len(words) {
		return []string{"*"}
	}
	return strings.Split(words[i+1], ",")
}

// hasConditions reports whether a Host or Match line tests more than hostPatterns.
func (s setting) hasConditions() bool {
	onlyHost := len(s.values) == 2 && slices.Contains([]string{"host", "originalhost"}, strings.ToLower(s.values[0]))
	isAll := len(s.values) == 1 && strings.EqualFold(s.values[0], "all")
	return s.keyword == "match" && !onlyHost && !isAll
}

func (l ownLine) appliesTo(host string) bool {
	patterns := slices.Clone(l.hosts)
	if slices.Contains(patterns, "*") {
		patterns = append(patterns, host)
	}
	return names(patterns, host)
}

// routes reports whether the line changes where a name leads.
func (l ownLine) routes() bool {
	isOff := len(l.values) == 0 || slices.Contains([]string{"no", "none"}, strings.ToLower(l.values[0]))
	return !isOff && slices.Contains([]string{"hostname", "proxycommand", "proxyjump", "canonicalizehostname"}, l.keyword)
}

func (l ownLine) place() string { return fmt.Sprintf("line %d of %s", l.number, l.file) }

// Route returns the place of the first line that leads a name somewhere, also by a pattern, or "".
func (o *Own) Route(name string) string {
	for _, l := range o.lines {
		if l.routes() && l.appliesTo(name) {
			return l.place()
		}
	}
	return ""
}

// Mention returns the place of the first setting for a host that its block names in full, or "". Name can be a pattern.
func (o *Own) Mention(name string) string {
	for _, l := range o.lines {
		if slices.ContainsFunc(l.hosts, func(host string) bool { return Covers(name, host) }) {
			return l.place()
		}
	}
	return ""
}

// LaterUsers returns each User that can win for a host or its aliases, if ssh reads them only after Curfew's block with
// the certificate. ReadOwn must not have skipped that block.
func (o *Own) LaterUsers(host string, aliases ...string) []string {
	return o.users(false, host, aliases)
}

// Users is like LaterUsers. But if the settings lack Curfew's block, it assumes that a file for ssh -F has it first.
func (o *Own) Users(host string, aliases ...string) []string {
	hasBlock := slices.ContainsFunc(o.lines, func(l ownLine) bool { return l.ours && l.appliesTo(host) })
	return o.users(!hasBlock, host, aliases)
}

// users takes whether Curfew's block comes before the first line.
func (o *Own) users(isLater bool, host string, aliases []string) (users []string) {
	for _, l := range o.lines {
		applies := l.appliesTo(host) || slices.ContainsFunc(aliases, l.appliesTo)
		isCertain := l.ours || l.appliesTo(host) && !l.maybe // our own condition holds if she has an account

		switch {
		case len(l.values) == 0 || !applies:
		case l.keyword == "certificatefile" && l.ours:
			isLater = true
		case l.keyword != "user":
		case isCertain && isLater:
			return append(users, l.values[0])
		case isCertain:
			return nil
		case isLater:
			users = append(users, l.values[0])
		}
	}
	return users
}

// Covers reports whether a name or pattern of the included files applies to a host. Their star stands for one label.
func Covers(name, host string) bool {
	if !strings.Contains(name, "*") {
		return name == host
	}

	same := func(ours, theirs string) bool { return ours == "*" || ours == theirs }
	return slices.EqualFunc(strings.Split(name, "."), strings.Split(host, "."), same)
}
