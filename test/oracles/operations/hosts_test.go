// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// foundCluster gives the first node a cluster section, unless it has one. See docs/guides/cluster.md.
func (s *site) foundCluster() {
	gw := s.first()
	if gw.isInCluster() {
		return
	}

	gw.edit(func(c object) { c["cluster"] = object{"listen": "0.0.0.0:7946", "advertise": gw.address + ":7946"} })
	gw.must("curfew reload --dry-run")
	gw.restart()
	gw.found()
	s.mayHaveCut = true
	s.backup = "" // it lacks the cluster's keys
	s.followHints()
}

func (n *node) isInCluster() bool { return n.config()["cluster"] != nil }

func (s *site) addMember() {
	s.foundCluster()
	s.joined++
	n := s.newNode(fmt.Sprint("node", s.joined))
	s.nodes = append(s.nodes, n)
	s.services[n.join()] = n.sshd
	s.services["ssh.gw"] = s.first().sshd // several nodes have an ssh now, so users see this name, too
}

func (s *site) addTwoMembers() {
	s.addMember()
	s.addMember()
}

// join sets a host up with a token, and returns the name that setup gives its service.
func (n *node) join() (service string) {
	s := n.site
	token := strings.TrimSpace(s.first().must("curfew cluster token").stdout)
	printed := n.must("curfew setup" + n.sshFlags() + " --join " + token).text()

	n.startLine = s.find(printed, `curfew agent .*`)
	n.start()
	s.await("a new node becomes ready", func() error { return n.run("curfew status").err() })
	return s.find(printed, `Users (?:can access|get) (\S+)`)
}

func (s *site) addGateway() { s.nodes[1].becomeGateway() }

// becomeGateway follows "A second node for sign-ins". The node also gets replicas of the shared services.
func (n *node) becomeGateway() {
	s := n.site
	n.isGateway = true

	model := s.first().config()
	ownURL := "https://" + n.name + domain + ":8443"
	s.provider.register(ownURL + "/callback/sso")
	n.write(secretFile, s.read(s.first().path(secretFile)), 0o600)
	n.edit(func(c object) {
		c["url"] = ownURL
		c["providers"] = model["providers"]
		c["sessions"] = model["sessions"]
		if model["sessions"] == nil { // an older release has set the site up
			delete(c, "sessions")
		}
		c["services"] = append(c["services"].([]any), model["services"].([]any)[1:]...) // all but its own sshd
	})
	if hasCertificate(s) {
		n.configureCertificate()
	}
	if hasBalancer(s) {
		n.configureBalancer()
	}

	n.must("curfew reload --dry-run")
	n.must("curfew upgrade")
	s.updateBalancer()
}

// addConnector follows docs/guides/connectors.md.
func (s *site) addConnector() {
	s.foundCluster()
	host := s.newNode("web17")
	service := object{"name": "ssh", "protocol": "ssh", "connectors": object{"env": "prod"},
		"upstream": host.sshd.Addr, "allow": staffRule}
	for _, n := range s.gateways() {
		n.edit(func(c object) { c["services"] = append(c["services"].([]any), service) })
		n.apply()
	}

	r := s.first().must("curfew cluster token --connector 'web*' --label env=prod --ttl 24h")
	host.startLine = strings.Replace(s.find(r.stderr, `curfew connector .*`), "TOKEN", strings.TrimSpace(r.stdout), 1)
	if s.outdated { // that release prints only an example
		host.startLine += " --allow " + host.sshd.Addr
	}
	host.start()
	s.connector = host
	s.services["ssh.web17"] = host.sshd
}

// renameHost reboots a host, which then has its full name in place of the short one, or the other way round.
func (s *site) renameHost() {
	n := pick(s.random, s.hosts())
	n.stop()
	n.switchOff()

	if n.hostname == n.name {
		n.hostname += domain
	} else {
		n.hostname = n.name
	}
	n.must("hostname " + n.hostname)
	n.start()
}

// readdressHost gives a running host another address, as DHCP can. The operator corrects DNS and the balancer, and
// leaves the rest to the hints.
func (s *site) readdressHost() {
	n := pick(s.random, s.hosts())
	n.address = s.net.Addr(slots + len(s.history))
	device := s.find(n.run("ip -o link show type veth").stdout, `(\S+)@`)
	n.must(fmt.Sprintf("ip -4 address flush dev %s && ip address add %s/24 dev %[1]s", device, n.address))

	s.setDNS(n.name+domain, n.address)
	if n == s.first() && !hasBalancer(s) {
		s.pointSiteAt(n.address)
	}
	s.updateBalancer()

	if n != s.connector && n.isInCluster() {
		n.awaitProblem("no longer has the address")
	}
}

// member is a line of curfew nodes.
type member struct{ ID, Name, Role string }

func (n *node) asMember() *member {
	var listed struct{ Nodes []member }
	n.site.check(json.Unmarshal([]byte(n.run("curfew nodes -o json").stdout), &listed))
	return &listed.Nodes[0] // the node itself
}

// lose switches a member off for good, and waits until that is noticed. The hints must lead to its removal.
func (s *site) lose(n *node) {
	s.lost = n.asMember()
	n.losePower()
	s.first().awaitProblem("no (response|answer) from " + regexp.QuoteMeta(n.name))
}

func (s *site) loseMember() { s.lose(s.dropMember()) }

// dropMember chooses a member that the site will do without.
func (s *site) dropMember() *node {
	n := pick(s.random, s.nodes[1:])
	s.nodes = slices.DeleteFunc(s.nodes, func(other *node) bool { return other == n })
	delete(s.services, "ssh."+n.name)
	s.updateBalancer()
	return n
}

// rebuildMember loses a host with its disk, and sets it up again under its first name. See docs/guides/recovery.md.
func (s *site) rebuildMember() {
	n := pick(s.random, s.nodes[1:])
	s.lose(n)

	n.hostname = n.name
	n.must("rm -rf /var/lib/curfew/* /etc/curfew/* && hostname " + n.hostname)
	n.write("/etc/machine-id", randomID(), 0o644)

	n.plugIn()
	n.join()
	s.followHints()
	if n.isGateway {
		n.becomeGateway()
	}
}

// retireMember follows "Retire a node" in docs/guides/cluster.md.
func (s *site) retireMember() {
	n := s.dropMember()
	s.require("the manual's commands work", s.first().runAsAdvised("curfew cluster remove "+n.mustStatus().Node).err())
	n.stop()
	n.switchOff()
}
