// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// Running "curfew cluster init" on a rebuilt host founds a second cluster. The nodes of the first cluster keep dialing
// that host, so both sides can notice. They share no key, though, and a stranger can fake either sign, so the signs
// only cause warnings, which expire.

const (
	// signLife is how long a failed handshake counts. Members dial a stopped one only every ten seconds, or less often.
	signLife = 2 * time.Minute
	// maxSigns limits each list of signs. Further ones are dropped.
	maxSigns = 16
)

// signs has the hosts with which handshakes have failed lately. The zero value is empty. Safe for concurrent use.
type signs[Host comparable] struct {
	mu   sync.Mutex
	last map[Host]time.Time
}

func (s *signs[Host]) add(host Host) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.last == nil {
		s.last = map[Host]time.Time{}
	}
	s.expireLocked()
	if _, isListed := s.last[host]; isListed || len(s.last) < maxSigns {
		s.last[host] = time.Now()
	}
}

func (s *signs[Host]) hosts() []Host {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.expireLocked()
	return slices.Collect(maps.Keys(s.last))
}

func (s *signs[Host]) drop(which func(Host) bool) {
	for _, host := range s.hosts() {
		if which(host) {
			s.mu.Lock()
			delete(s.last, host)
			s.mu.Unlock()
		}
	}
}

func (s *signs[Host]) expireLocked() {
	maps.DeleteFunc(s.last, func(_ Host, at time.Time) bool { return time.Since(at) >= signLife })
}

// place is a member, and the address at which a node of another cluster has answered for it.
type place struct {
	id         roster.ID
	name, addr string
}

// Untrusted is mesh.Observer.Untrusted.
func (n meshObserver) Untrusted(id string, chain []*x509.Certificate) {
	if n.cfg.Size > 0 || !n.cfg.Identity.IsOfSecondCluster(chain) {
		return
	}
	for _, m := range n.members.Others() {
		if m.ID == roster.ID(id) {
			n.taken.add(place{m.ID, m.Name, m.Addr})
		}
	}
}

// DistrustedBy is mesh.Observer.DistrustedBy.
func (n meshObserver) DistrustedBy(from netip.Addr) {
	if n.cfg.Size == 0 && n.cfg.Identity.IsFounder() && !n.cfg.Identity.Status().Expired {
		n.callers.add(from.WithZone(""))
	}
}

// noteAlive ends the warning about a member that answers again, also under a new ID.
func (n *Node) noteAlive(m roster.Member) {
	n.taken.drop(func(p place) bool { return p.id == m.ID || p.addr == m.Addr })
}

// takenPlaces also lists a member that was just removed, so that its removal warns.
func (n *Node) takenPlaces() []place {
	list := n.taken.hosts()
	slices.SortFunc(list, func(a, b place) int { return cmp.Compare(a.id, b.id) })
	return list
}

// strangeCallers returns the addresses of the hosts that expect a member of another cluster here. It leaves out this
// node's own members: they refuse its certificate if their clocks are wrong.
func (n *Node) strangeCallers() (list []string) {
	for _, caller := range n.callers.hosts() {
		isCaller := func(m roster.Member) bool {
			at, _ := netip.ParseAddrPort(m.Addr) // the zero value matches no caller
			return at.Addr().Unmap() == caller
		}
		if n.cfg.Identity.IsFounder() && !slices.ContainsFunc(n.members.Others(), isCaller) {
			list = append(list, caller.String())
		}
	}
	slices.Sort(list)
	return list
}

// SecondCluster returns api.KillResult.SecondCluster. A nil Node has none.
func (n *Node) SecondCluster() []string {
	if n == nil {
		return nil
	}

	hosts := n.strangeCallers()
	for _, p := range n.takenPlaces() {
		hosts = append(hosts, p.name)
	}
	return hosts
}

// SecondClusterProblems describes the hosts of SecondCluster, with the way back. A nil Node has none.
func (n *Node) SecondClusterProblems() (list []api.Problem) {
	if n == nil {
		return nil
	}

	if callers := n.strangeCallers(); len(callers) > 0 {
		list = append(list, api.Problem{About: "cluster", Unverified: true,
			Text: "unverified: other hosts (" + listing.FirstFew(callers, ", ") + ") expect this host to be a node " +
				"in a different cluster; if it was rebuilt, it started a second cluster, " +
				"which doesn't share kills or locks with the first",
			Hint: fmt.Sprintf("an outsider can trigger this message, which expires after %.0f minutes, "+
				"so first check the node list on another node in your cluster; "+
				"only if this host is listed and isn't ready, start this agent with --join and a token from "+
				"that cluster", signLife.Minutes())})
	}

	for _, p := range n.takenPlaces() {
		hint := fmt.Sprintf("run `curfew cluster token`"+phrase.On+"an authority node and restart the agent on "+
			"%s with --join TOKEN; only after that, remove its old ID %s and run recent kills again", p.name, p.id.Short())
		if !n.cfg.Identity.Status().Authority && len(n.authorities()) == 0 {
			hint = "it must rejoin with a token, but no authority node is reachable; " + noAuthorityHint
		}
		list = append(list, api.Problem{About: "cluster", Unverified: true, Hint: hint,
			Text: fmt.Sprintf("a node from a second cluster is responding in place of %s at %s, "+
				"which can happen after a host is rebuilt; kills and locks don't reach it", p.name, p.addr)})
	}
	return list
}
