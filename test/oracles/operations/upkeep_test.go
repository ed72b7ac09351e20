// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// rotateSecret replaces the client's secret at the provider. The operator updates the nodes only after a node has
// tried the old one.
func (s *site) rotateSecret() {
	secret := s.provider.newSecret()
	s.check(unless(s.locked.signIn(s.loginCommand()) != nil, "the provider accepts the old secret"))

	for _, n := range s.gateways() {
		n.write(secretFile, secret, 0o600)
		n.apply()
	}
}

// renamePeople gives new names to a good user, the locked one and the visitor, who is then killed by her new name.
func (s *site) renamePeople() {
	for _, u := range []*user{s.users[0], s.locked, s.visitor} {
		u.name += "-x"
		s.provider.names.Store(u.subject, u.name)
	}

	for _, n := range s.nodes {
		s.await("a revalidation brings the new name", func() error {
			r := n.run("curfew sessions")
			return unless(strings.Contains(r.stdout, s.visitor.name), "on %s, %s", n.name, r)
		})
	}
}

// hasUnseenName reports whether the user was renamed, and no revalidation has brought the new name. That happens after
// a standalone agent reboots, because it loses the provider's tokens.
func (u *user) hasUnseenName(n *node) bool {
	return strings.HasSuffix(u.name, "-x") && !strings.Contains(n.run("curfew sessions").stdout, u.name)
}

// backUp follows docs/guides/recovery.md. The backup has the live session of the visitor, who is killed next.
func (s *site) backUp() {
	gw := s.first()
	s.backup = gw.dir + "/curfew-state.tar"

	gw.stop()
	gw.must("tar -C /var/lib/curfew -cf " + s.backup + " state audit")
	gw.start()
}

// restore follows docs/guides/recovery.md, which says that users may have to sign in again.
func (s *site) restore() {
	gw := s.first()
	gw.stop()
	gw.must("rm -rf /var/lib/curfew/state && tar -C /var/lib/curfew -xpf " + s.backup + " state")
	gw.must("touch /var/lib/curfew/state/restored")
	gw.start()
	s.backup = ""

	for _, u := range append(slices.Clone(s.users), s.visitor) {
		u.told = "curfew login"
	}
}

// restoreTrail loses the disk of the audit trail, and takes the trail from the backup.
func (s *site) restoreTrail() {
	gw := s.first()
	gw.stop()
	gw.must("rm -rf /var/lib/curfew/audit && tar -C /var/lib/curfew -xpf " + s.backup + " audit")
	gw.start()
	s.backup = ""
}

// upgrade follows docs/guides/upgrade.md, on one host after the other.
func (s *site) upgrade() {
	s.outdated = false
	for _, n := range s.nodes {
		n.install(harness.Program(s.t))
		n.keepUntracked()
		n.must("curfew upgrade")
		s.judgeAccess(s.visitor)
	}
	for _, u := range s.users {
		s.judgeHeld(u, "an upgrade cuts no connection")
	}

	if hasConnector(s) {
		s.connector.install(harness.Program(s.t))
		s.connector.restart()
		s.mayHaveCut = true
	}
}
