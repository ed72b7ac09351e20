// SPDX-License-Identifier: Apache-2.0

package operations

// A change is one event in the life of a site.
type change struct {
	name string
	when func(*site) bool // the precondition; nil: none
	do   func(*site)

	cuts          bool // the manual says that open connections can end
	warns         bool // the manual says that a search can warn of the time until then
	beforeUpgrade bool // it may also happen while the site still runs the last release
}

func (c change) String() string { return c.name }

var laptopReturns = change{name: "laptop-returns", do: (*site).openSpareLaptop, beforeUpgrade: true}

var changes = []change{
	{name: "certificate", when: not(hasCertificate), do: (*site).addCertificate},
	{name: "renewal", when: hasCertificate, do: (*site).renewCertificates},
	{name: "intermediate", when: hasCertificate, do: (*site).changeIntermediate},
	{name: "root", when: hasCertificate, do: (*site).changeRoot},

	{name: "balancer", when: not(hasBalancer), do: (*site).addPlainBalancer},
	{name: "balancer-by-name", when: not(hasBalancer), do: (*site).addBalancerByName},

	{name: "join", when: hasRoom, do: (*site).addMember, beforeUpgrade: true},
	{name: "join-two", when: hasRoomForTwo, do: (*site).addTwoMembers, beforeUpgrade: true},
	{name: "second-gateway", when: lacksSecondGateway, do: (*site).addGateway, beforeUpgrade: true},
	{name: "connector", when: not(hasConnector), do: (*site).addConnector, beforeUpgrade: true},

	{name: "rename-host", do: (*site).renameHost, cuts: true},
	{name: "readdress", do: (*site).readdressHost, cuts: true},
	{name: "rebuild", when: hasMember, do: (*site).rebuildMember, cuts: true, warns: true},
	{name: "rebuild-first", when: hasMember, do: (*site).rebuildFirst, cuts: true, warns: true},
	{name: "second-cluster", when: hasMember, do: (*site).splitFirst, cuts: true, warns: true},
	{name: "late-return", when: hasMember, do: (*site).returnLate, cuts: true, warns: true},
	{name: "lose-member", when: hasMember, do: (*site).loseMember, cuts: true, warns: true},
	{name: "retire", when: hasMember, do: (*site).retireMember, cuts: true, warns: true},

	{name: "secret", do: (*site).rotateSecret, beforeUpgrade: true},
	{name: "rename-person", do: (*site).renamePeople},
	{name: "backup", when: not(hasBackup), do: (*site).backUp, cuts: true, beforeUpgrade: true},
	{name: "restore", when: hasBackup, do: (*site).restore, cuts: true, warns: true},
	{name: "restore-trail", when: hasBackup, do: (*site).restoreTrail, cuts: true, warns: true},
	{name: "upgrade", when: isOutdated, do: (*site).upgrade, warns: true, beforeUpgrade: true},
	{name: "sign-in", do: (*site).signInAgain},
	laptopReturns,

	{name: "pause", do: (*site).pauseHost, cuts: true, warns: true},
	{name: "short-of-cpu", when: hasMember, do: (*site).starveMember},
	{name: "full-disk", do: (*site).fillDisk},
	{name: "power-cut", do: (*site).cutPower, cuts: true, warns: true},
}

func hasCertificate(s *site) bool     { return s.issuer != nil }
func hasBalancer(s *site) bool        { return s.balancer != nil }
func hasConnector(s *site) bool       { return s.connector != nil }
func hasMember(s *site) bool          { return len(s.nodes) > 1 }
func hasRoom(s *site) bool            { return len(s.nodes) < maxNodes }
func hasRoomForTwo(s *site) bool      { return len(s.nodes) < maxNodes-1 }
func hasBackup(s *site) bool          { return s.backup != "" }
func isOutdated(s *site) bool         { return s.outdated }
func lacksSecondGateway(s *site) bool { return hasMember(s) && len(s.gateways()) == 1 }

func not(holds func(*site) bool) func(*site) bool {
	return func(s *site) bool { return !holds(s) }
}

func (s *site) possibleChanges() (list []change) {
	for _, c := range changes {
		fitsRelease := c.beforeUpgrade || !s.outdated
		if fitsRelease && (c.when == nil || c.when(s)) {
			list = append(list, c)
		}
	}
	return list
}

func (s *site) timesPlayed(c change) (n int) {
	for _, name := range s.history {
		if name == c.name {
			n++
		}
	}
	return n
}

// play makes a change, and judges the site.
func (s *site) play(c change) {
	s.logf("=== %s", c.name)
	s.history = append(s.history, c.name)
	s.results.addChange(c.name)

	s.mayHaveCut = c.cuts
	s.mayWarn = c.warns
	c.do(s)
	s.judge()
}
