// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/test/kit/backdate"
)

const stateDir = "/var/lib/curfew/state"

// found runs the command with which a waiting node's hint says to found a cluster.
func (n *node) found() {
	if n.site.outdated { // that release founds a cluster without waiting
		return
	}
	n.must(n.site.find(n.awaitProblem("(waiting|waits) to join").Hint, "curfew cluster init"))
}

// wipeFirst rebuilds the first host from configuration management: it has the same files, and no state.
func (s *site) wipeFirst() {
	gw := s.first()
	s.lost = gw.asMember()
	if s.random.IntN(2) == 0 {
		gw.stop()
	}
	gw.losePower()

	gw.hostname = gw.name
	gw.must("rm -rf /var/lib/curfew/* && hostname " + gw.hostname)
	gw.write("/etc/machine-id", randomID(), 0o644)
	gw.start()

	s.backup = "" // it has the old key
	for _, u := range append(slices.Clone(s.users), s.visitor) {
		u.told = "curfew login" // the host had their tokens
	}
}

// rebuildFirst is for a site that has followed the guide.
func (s *site) rebuildFirst() {
	s.wipeFirst()
	p := s.first().awaitProblem("(waiting|waits) to join")
	s.require("a rebuilt node serves nobody", unless(!s.first().mustStatus().Ready, "it is ready"))
	s.rejoinFirst(p)
}

// splitFirst rebuilds the first host, and founds a cluster there although the hint warns against that.
func (s *site) splitFirst() {
	gw := s.first()
	other := s.nodes[1]

	s.wipeFirst()
	gw.found()
	for _, n := range []*node{gw, other} {
		n.awaitProblem("second cluster")
		r := n.run("curfew lock --subject nobody --reason test")
		s.expect("orders warn of a second cluster", unless(strings.Contains(r.stderr, "second cluster"), "%s", r))
	}

	s.rejoinFirst(other.awaitProblem("second cluster"))
}

// rejoinFirst follows "Rebuilt hosts" in docs/guides/recovery.md. The hints must lead to the old ID's removal.
func (s *site) rejoinFirst(p problem) {
	authority := s.nodes[1]
	s.first().rejoin(p, authority)
	authority.must("curfew cluster promote " + s.first().asMember().ID)
}

// rejoin restarts the node with a token, as the hint of a problem must advise.
func (n *node) rejoin(p problem, authority *node) {
	token := strings.TrimSpace(authority.must(n.site.find(p.Hint, "curfew cluster token")).stdout)
	n.stop()
	n.process = n.background(n.startLine + " --join " + token)
	n.site.await("a token brings a node back", func() error { return n.run("curfew status").err() })
}

// returnLate starts a member whose certificates are 100 days old. An authority must need no help.
func (s *site) returnLate() {
	n := pick(s.random, s.nodes[1:])
	was := n.asMember()
	n.stop()
	n.switchOff()
	backdate.Certificates(s.t, n.path(stateDir), s.first().path(stateDir), 100)
	n.start()
	if was.Role == "authority" {
		return
	}

	p := n.awaitProblem("certificate (has )?expired")
	s.await("an expired certificate is one problem", func() error {
		all := n.mustStatus().Problems
		return unless(len(all) == 1, "%q", all)
	})

	s.lost = was
	n.rejoin(p, s.first())
}
