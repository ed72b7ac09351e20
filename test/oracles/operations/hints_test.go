// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// A remedy is what the operator does after reading certain words in a hint.
type remedy struct {
	words *regexp.Regexp
	// follow gets the node that shows the problem, and the words that have matched.
	follow func(n *node, p problem, words string)
}

// remedies also has the words of the last release, which a site runs until its upgrade.
var remedies = []remedy{
	{regexp.MustCompile(`free up (?:disk )?space|make room`), makeRoom},
	{regexp.MustCompile(`\b[Ss]tart\b`), startNamedHosts},
	{regexp.MustCompile(`(?:put the new one in|write the new one into) cluster.advertise and url`), writeNewAddress},
	{regexp.MustCompile(`curfew cluster remove [\w.-]+`), removeLostNode},
	{regexp.MustCompile(`curfew cluster confirm-stopped [\w.-]+`), confirmStopped},
	{regexp.MustCompile(`curfew cluster promote NODE`), promoteOldestMember},
	{regexp.MustCompile(`curfew (reload|upgrade|drill)\b`), runThere},
	{regexp.MustCompile(`rm /var/lib/curfew/[\w/]+\.json`), runAndStart},
	{regexp.MustCompile(`curfew clear-statement \d+ --reason`), clearStatement},
}

var (
	readyLine   = regexp.MustCompile(`:7946 +ready `)
	warningLine = regexp.MustCompile(`(?m)^warning: .*`)
	hintLine    = regexp.MustCompile(`(?m)^hint: .*`)
	repeatHint  = regexp.MustCompile(`\brun the \w+ again|\b(repeat|retry) the`)
)

// followHints does what the problems of all running nodes advise, until all are ready and no problem is left. It
// follows each hint once. A problem without a remedy must go away by itself.
func (s *site) followHints() {
	followed := map[string]bool{}
	s.await("hints help, and no problem is left", func() error {
		var left []error
		for _, n := range s.nodes {
			left = append(left, n.followHints(followed))
		}
		if err := errors.Join(left...); err != nil || !hasMember(s) {
			return err
		}

		r := s.first().run("curfew nodes")
		warnings := warningLine.FindAllString(r.text(), -1)
		for _, line := range warnings {
			s.first().followHint(problem{About: "nodes", Hint: line}, followed)
		}
		listsAll := len(readyLine.FindAllString(r.stdout, -1)) == len(s.nodes)
		return unless(r.code == 0 && listsAll && len(warnings) == 0, "the site has %d nodes, and %s", len(s.nodes), r)
	})
}

// followHints returns the node's problems, as they were before it has followed their hints.
func (n *node) followHints(followed map[string]bool) error {
	if n.process == nil {
		return fmt.Errorf("no hint says to start %s", n.name)
	}
	select {
	case <-n.process.Exited():
		printed := n.process.Output()
		n.followHint(problem{About: "start", Hint: hintLine.FindString(printed)}, followed)
		return fmt.Errorf("the agent has exited %s", printed)
	default:
	}

	st, err := n.status()
	if err != nil {
		return err
	}

	for _, p := range st.Problems {
		n.followHint(p, followed)
	}
	return unless(st.Ready && len(st.Problems) == 0, "%s: ready: %v, problems: %q", n.name, st.Ready, st.Problems)
}

func (n *node) followHint(p problem, followed map[string]bool) {
	text := fmt.Sprintf("%s has the problem %q with the hint %q", n.name, p.About+": "+p.Text, p.Hint)
	if followed[text] {
		return
	}
	followed[text] = true
	n.site.logf("%s", text)

	for _, r := range remedies {
		if words := r.words.FindString(p.Hint); words != "" {
			r.follow(n, p, words)
		}
	}
}

// awaitProblem waits until a node reports a problem that matches an expression, and returns it. The expression must
// also match the words of the last release.
func (n *node) awaitProblem(words string) (found problem) {
	pattern := regexp.MustCompile(words)
	n.site.await("a node reports its trouble", func() error {
		st, err := n.status()
		for _, found = range st.Problems {
			if pattern.MatchString(found.About + ": " + found.Text) {
				return nil
			}
		}
		return cmp.Or(err, fmt.Errorf("%s says nothing of %q: %q", n.name, words, st.Problems))
	})
	return found
}

func (p problem) names(n *node) bool { return strings.Contains(p.Text+" "+p.Hint, n.name) }

// runAsAdvised runs a command, and once more if it fails with the hint to repeat it.
func (n *node) runAsAdvised(command string) result {
	r := n.run(command)
	if r.code == 0 || !repeatHint.MatchString(r.text()) {
		return r
	}

	n.site.logf("on %s, %s", n.name, r)
	return n.run(command)
}

func runThere(n *node, _ problem, command string) {
	n.site.logf("%s# %s", n.name, command)
	n.site.require("a hint's command works", n.runAsAdvised(command).err())
}

func runAndStart(n *node, p problem, command string) {
	runThere(n, p, command)
	n.start()
}

// clearStatement follows replaceVisitor, which has asked the servers. The agent may have found the end meanwhile, so
// the command may fail.
func clearStatement(n *node, _ problem, command string) {
	n.site.require("only an accident loses a statement", unless(n.site.mayHaveCut, "%s advises %s", n.name, command))
	n.site.logf("on %s, %s", n.name, n.run(command+" checked"))
}

func makeRoom(n *node, _ problem, _ string) { n.must("rm -f " + fillerFile) }

func startNamedHosts(n *node, p problem, _ string) {
	for _, other := range n.site.hosts() {
		if other.process == nil && p.names(other) {
			other.start()
		}
	}
}

func writeNewAddress(n *node, _ problem, _ string) {
	n.edit(func(c object) {
		cluster := c["cluster"].(object)
		old, _, _ := strings.Cut(cluster["advertise"].(string), ":")
		cluster["advertise"] = n.address + ":7946"
		c["url"] = strings.Replace(c["url"].(string), old, n.address, 1)
	})
	n.restart()
}

// removeLostNode runs the command if it is about a member that will not come back.
func removeLostNode(n *node, p problem, command string) {
	s := n.site
	if s.lost == nil || n != s.first() {
		return
	}

	command = strings.NewReplacer("NODE", s.lost.ID, "ID", s.lost.ID).Replace(command)
	target := strings.TrimPrefix(command, "curfew cluster remove ")
	if target == s.lost.Name || strings.HasPrefix(s.lost.ID, target) {
		runThere(n, p, command)
		s.lost = nil
	}
}

func confirmStopped(n *node, p problem, command string) {
	if n == n.site.first() { // an authority
		runThere(n, p, strings.Replace(command, "NODE", n.site.find(p.Text, `users: ([\w.-]+)`), 1))
	}
}

func promoteOldestMember(n *node, p problem, command string) {
	runThere(n, p, strings.Replace(command, "NODE", n.site.nodes[1].mustStatus().Node, 1))
}
