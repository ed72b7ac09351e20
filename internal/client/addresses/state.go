// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// stateVersion is the newest format of a State that this program reads.
const stateVersion = 1

// State is what root has installed for all users. The rules and the lines of the hosts file follow from it.
type State struct {
	Version       int            `json:"version"`
	Installations []Installation `json:"installations"`
	// Names has the address of each name with a line in the hosts file.
	Names map[string]netip.Addr `json:"names,omitempty"`
	// Probe is an address that the rules redirect to 127.0.0.1. It changes with them: see kernel.loaded.
	Probe netip.Addr `json:"probe,omitzero"`
}

// Installation is the last plan of one user for one agent.
type Installation struct {
	UID uint32 `json:"uid"`
	Plan
}

// The rules use three parts of 127.64.0.0/10.
var (
	ownRange    = netip.MustParsePrefix("127.64.0.0/10") // names have what the other two leave
	sourceRange = netip.MustParsePrefix("127.126.0.0/16")
	probeRange  = netip.MustParsePrefix("127.127.0.0/16")
)

// hashInto returns an address of a /16 network that depends on a text.
func hashInto(network netip.Prefix, text string) netip.Addr {
	hash := sha256.Sum256([]byte(text))
	ip := network.Addr().As4()
	return netip.AddrFrom4([4]byte{ip[0], ip[1], hash[0], 1 + hash[1]%254})
}

// freeAddress returns an address for a name. It is nearly always the same on all computers.
func freeAddress(name string, taken map[netip.Addr]bool) netip.Addr {
	const networks = 62 // up to sourceRange
	for hash := sha256.Sum256([]byte(name)); ; hash = sha256.Sum256(hash[:]) {
		ip := netip.AddrFrom4([4]byte{127, 64 + hash[0]%networks, hash[1], 1 + hash[2]%254})
		if !taken[ip] {
			return ip
		}
	}
}

// Of returns the installations of a user: for one agent, or for all if agent is empty.
func (s State) Of(uid uint32, agent string) []Installation {
	return slices.DeleteFunc(slices.Clone(s.Installations), func(in Installation) bool { return !in.is(uid, agent) })
}

func (in Installation) is(uid uint32, agent string) bool {
	return in.UID == uid && (agent == "" || in.Agent == agent)
}

// Target returns the agent and the service for which a user has redirected a destination.
func (s State) Target(uid uint32, destination netip.AddrPort) (agent, service string, found bool) {
	for _, in := range s.Of(uid, "") {
		for _, r := range in.Redirects {
			if slices.Contains(s.destinations(r), destination) {
				return in.Agent, r.Service, true
			}
		}
	}
	return "", "", false
}

// destinations returns what programs connect to, after they have looked up the name.
func (s State) destinations(r Redirect) (list []netip.AddrPort) {
	address := r.address()
	if r.needsHostsLine() {
		return []netip.AddrPort{netip.AddrPortFrom(s.Names[address.Host], address.Port)}
	}

	for _, ip := range r.Real {
		list = append(list, netip.AddrPortFrom(ip, address.Port))
	}
	return list
}

// with returns the state after a user's plan, or an error if the plan is invalid or conflicts with the rest.
func (s State) with(uid uint32, p Plan, hosts hostsFile) (State, error) {
	if err := p.check(); err != nil {
		return State{}, err
	}
	for _, r := range p.Redirects {
		if lines := hosts.others[r.address().Host]; r.needsHostsLine() && len(lines) > 0 {
			return State{}, fmt.Errorf("line %d of %s already lists %s", lines[0].number, hostsPath, r.address().Host)
		}
	}

	next := State{Version: stateVersion}
	replaced := func(in Installation) bool { return in.is(uid, p.Agent) }
	next.Installations = slices.DeleteFunc(slices.Clone(s.Installations), replaced)
	others := slices.Clone(next.Installations)
	if len(p.Redirects) > 0 {
		next.Installations = append(next.Installations, Installation{UID: uid, Plan: p})
	}
	slices.SortFunc(next.Installations, func(a, b Installation) int {
		return cmp.Or(cmp.Compare(a.UID, b.UID), cmp.Compare(a.Agent, b.Agent))
	})

	next.assignNames(s.Names, hosts)
	next.Probe = hashInto(probeRange, fmt.Sprint(next.Installations, next.Names))
	return next, next.checkConflicts(Installation{UID: uid, Plan: p}, others)
}

// assignNames fills Names. A name keeps its address, because programs remember it.
func (s *State) assignNames(earlier map[string]netip.Addr, hosts hostsFile) {
	taken := hosts.otherAddresses()
	for _, ip := range earlier {
		taken[ip] = true
	}

	s.Names = map[string]netip.Addr{}
	for _, in := range s.Installations {
		for _, r := range in.Redirects {
			name := r.address().Host
			if !r.needsHostsLine() || s.Names[name].IsValid() {
				continue
			}

			ip, known := earlier[name]
			if !known {
				ip = freeAddress(name, taken)
			}
			s.Names[name] = ip
			taken[ip] = true
		}
	}
}

// checkConflicts returns an error if a new installation would take something from the others, or they from it.
func (s State) checkConflicts(added Installation, others []Installation) error {
	if len(added.Redirects) == 0 {
		return nil
	}

	services := map[netip.AddrPort]string{}
	for _, r := range added.Redirects {
		for _, destination := range s.destinations(r) {
			if first, taken := services[destination]; taken && first != r.Service {
				return fmt.Errorf("%s would point to both %s and %s", destination, first, r.Service)
			}
			services[destination] = r.Service
		}
	}

	if name, lost := added.losesNameTo(added); lost {
		return fmt.Errorf("%s must keep its real address", name)
	}
	for _, other := range others {
		for _, r := range other.Redirects {
			isWanted := func(destination netip.AddrPort) bool { return services[destination] != "" }
			if other.UID == added.UID && slices.ContainsFunc(s.destinations(r), isWanted) {
				message := fmt.Sprintf("%s already points to %s at %s", r.KnownAs, r.Service, other.Agent)
				return other.conflict(added.UID, message)
			}
		}

		if name, lost := other.losesNameTo(added); lost {
			return other.conflict(added.UID, fmt.Sprintf("%s must keep its real address for %s", name, other.Agent))
		}
		if name, lost := added.losesNameTo(other); lost {
			return other.conflict(added.UID, fmt.Sprintf("%s has an entry in %s for %s", name, hostsPath, other.Agent))
		}
	}
	return nil
}

// losesNameTo returns a name whose real address in needs, and to which other gives a line in the hosts file.
func (in Installation) losesNameTo(other Installation) (name string, lost bool) {
	agent, _, _ := net.SplitHostPort(in.Agent) // empty after an error
	needed := map[string]bool{plainName(agent): true}
	for _, r := range in.Redirects {
		if !r.needsHostsLine() {
			needed[r.address().Host] = true
		}
	}

	for _, r := range other.Redirects {
		if r.needsHostsLine() && needed[r.address().Host] {
			return r.address().Host, true
		}
	}
	return "", false
}

// conflict returns an error that tells a user how to remove this installation.
func (in Installation) conflict(uid uint32, message string) error {
	hint := fmt.Sprintf("to release those addresses, run: curfew addresses --remove --agent %s", shell.Quote(in.Agent))
	if in.UID != uid {
		hint = fmt.Sprintf("if that user agrees, run as root: curfew addresses --remove --user %s --agent %s",
			shell.Quote(fmt.Sprint(in.UID)), shell.Quote(in.Agent))
	}
	return &api.Error{Code: api.CodeForbidden, Message: message, Hint: hint}
}

// check refuses a stored state that this program would not have written.
func (s State) check() error {
	if len(s.Installations) > 0 && !probeRange.Contains(s.Probe) {
		return fmt.Errorf("the probe is not in %s", probeRange)
	}

	for _, in := range s.Installations {
		if err := in.check(); err != nil {
			return err
		}
		for _, r := range in.Redirects {
			if r.needsHostsLine() && !ownRange.Contains(s.Names[r.address().Host]) {
				return fmt.Errorf("%s has no address in %s", r.KnownAs, ownRange)
			}
		}
	}
	return nil
}
