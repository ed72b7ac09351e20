// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// lookUpTimeout limits all DNS requests of a survey.
const lookUpTimeout = 3 * time.Second

// Catalog is what a user knows of an agent. Its texts are not checked.
type Catalog struct {
	Agent string
	// Offers has each entry of known_as, without Real. The port is zero if the service has no open one.
	Offers []Redirect
	// Unknown means that the services are not known, so nothing counts as obsolete.
	Unknown bool
	// UpRuns says whether `curfew up` runs. Without it, no ports are known.
	UpRuns bool
	// Gateways has each host:port that Curfew itself must reach.
	Gateways []string
}

// survey holds what the judgement of each address needs.
type survey struct {
	System
	Catalog
	state     State
	hosts     hostsFile
	hasRules  bool
	routed    routing
	uid       uint32
	installed map[string]Redirect // by KnownAs
	gateways  map[string][]string // their ports, by host

	otherAgents map[string]string              // says where an address leads that the user has installed for another agent
	gatewayIPs  map[uint16]map[netip.Addr]bool // see gatewaysAt
}

// Survey compares the addresses of an agent's services with those that a user has installed, and tests the rules.
func (sys System) Survey(ctx context.Context, uid uint32, c Catalog) (Report, error) {
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout)
	defer cancel()

	report := Report{Agent: c.Agent, UpRuns: c.UpRuns, Addresses: []Entry{}}
	s, err := sys.newSurvey(uid, c)
	if err != nil {
		return report, err
	}

	offers := groupOffers(c.Offers)
	if len(offers) > maxRedirects {
		return report, fmt.Errorf("your services at %s have more than %d addresses", c.Agent, maxRedirects)
	}
	for _, claims := range offers {
		report.Addresses = append(report.Addresses, s.judgeOffers(ctx, claims))
	}
	refuseSharedDestinations(report.Addresses)

	for knownAs, old := range s.installed {
		switch {
		case offers[knownAs] != nil:
		case c.Unknown:
			report.Addresses = append(report.Addresses, s.judgeRule(old))
		default:
			entry := s.judgeRule(old)
			entry.State = Obsolete
			entry.Problem = ""
			report.Addresses = append(report.Addresses, entry)
		}
	}

	slices.SortFunc(report.Addresses, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.KnownAs, b.KnownAs))
	})
	return report, nil
}

func (sys System) newSurvey(uid uint32, c Catalog) (*survey, error) {
	s := &survey{System: sys, Catalog: c, uid: uid, installed: map[string]Redirect{}, gateways: map[string][]string{},
		otherAgents: map[string]string{}, gatewayIPs: map[uint16]map[netip.Addr]bool{}}
	var err error
	if s.state, err = sys.State(); err != nil {
		return nil, err
	}

	for _, in := range s.state.Of(uid, "") {
		for _, r := range in.Redirects {
			if in.Agent == c.Agent {
				s.installed[r.KnownAs] = r
			} else {
				s.otherAgents[r.KnownAs] = fmt.Sprintf("it already points to %s at %s; "+
					"remove it for that agent first", r.Service, in.Agent)
			}
		}
	}
	if len(s.installed)+len(c.Offers) == 0 {
		return s, nil
	}

	for _, gateway := range append([]string{c.Agent}, c.Gateways...) {
		if host, port, err := net.SplitHostPort(gateway); err == nil {
			name := plainName(host)
			s.gateways[name] = append(s.gateways[name], port)
		}
	}

	s.hasRules = len(s.installed) > 0 && sys.loaded(s.state.Probe)
	s.routed = sys.routing()
	s.hosts, err = sys.hosts()
	return s, err
}

// groupOffers returns the offers for each address, at most one of each service.
func groupOffers(offers []Redirect) map[string][]Redirect {
	groups := map[string][]Redirect{}
	for _, o := range offers {
		if address, err := servicename.ParseKnownAs(o.KnownAs); err == nil {
			o.KnownAs = address.String()
		}

		group := groups[o.KnownAs]
		if len(group) == 0 || group[len(group)-1].Service != o.Service {
			groups[o.KnownAs] = append(group, o)
		}
	}
	return groups
}

func (s *survey) judgeOffers(ctx context.Context, claims []Redirect) Entry {
	wanted, err := s.redirectFor(ctx, claims)
	old, hasRule := s.installed[wanted.KnownAs]
	entry := Entry{State: New, Problem: s.otherAgents[wanted.KnownAs]}
	if hasRule {
		entry = s.judgeRule(old)
	}
	entry.Redirect = wanted

	isLoaded := hasRule && !entry.isLost
	if err != nil {
		entry.State = Unusable
		entry.Problem = err.Error()
		if isLoaded && errors.Is(err, errNoPort) {
			entry.Problem = fmt.Sprintf("another program could respond on port %d because %v", old.Port, err)
		}
	} else if problem := s.difference(old, wanted); isLoaded && problem != "" {
		entry.State = Outdated
		entry.Problem = problem
	}
	return entry
}

// refuseSharedDestinations finds the entries that lead one IP address and port to several services, as two names in one
// line of the hosts file can.
func refuseSharedDestinations(entries []Entry) {
	claims := map[netip.AddrPort][]*Entry{}
	for i, e := range entries {
		for _, ip := range e.Real { // an unusable entry has none
			destination := netip.AddrPortFrom(ip, e.address().Port)
			claims[destination] = append(claims[destination], &entries[i])
		}
	}

	for _, destination := range slices.SortedFunc(maps.Keys(claims), netip.AddrPort.Compare) {
		rivals := claims[destination]
		if !slices.ContainsFunc(rivals, func(e *Entry) bool { return e.Service != rivals[0].Service }) {
			continue
		}
		for _, e := range rivals {
			e.State = Unusable
			e.Problem = fmt.Sprintf("on this computer, another service's address also resolves to %s", destination)
		}
	}
}

// judgeRule says whether an installed redirect works.
func (s *survey) judgeRule(r Redirect) Entry {
	entry := Entry{Redirect: r, State: Installed, hasRule: true}
	name := r.address().Host
	isUnrouted := func(destination netip.AddrPort) bool {
		_, err := s.source(destination)
		return err != nil
	}

	switch {
	case !s.hasRules:
		entry.State = Lost
	case r.needsHostsLine() && s.hosts.own[name] != s.state.Names[name]:
		entry.State = Lost
		entry.Problem = "its entry is missing from " + hostsPath
	case s.routed.covers(r.routingRules(s.uid)): // it needs no network
	case slices.ContainsFunc(s.state.destinations(r), isUnrouted):
		entry.State = Unrouted
		entry.Problem = "this computer has no route to it, and a redirect needs one"
	case len(r.routingRules(s.uid)) > 0:
		entry.State = Outdated
		entry.Problem = "its routing rule is missing, so connections would hang after a network change; " +
			"if you just upgraded, restart curfew up before installing"
	}

	entry.isLost = entry.State == Lost
	return entry
}

// difference says why an installed redirect is no longer right, or returns "".
func (s *survey) difference(old, wanted Redirect) string {
	switch {
	case !slices.Equal(old.Real, wanted.Real):
		return "the name's IP address changed since its rule was installed"
	case !s.UpRuns:
	case old.Service != wanted.Service:
		return fmt.Sprintf("its rule points to %s, but the address now belongs to %s", old.Service, wanted.Service)
	case old.Port != wanted.Port:
		return fmt.Sprintf("its rule points to port %d, but %s now uses port %d", old.Port, wanted.Service, wanted.Port)
	}
	return ""
}

var errNoPort = errors.New("has no open port; run `curfew up` or check its log to see why")

// redirectFor returns the redirect for the offers of one address, or the reason why there can be none.
func (s *survey) redirectFor(ctx context.Context, claims []Redirect) (Redirect, error) {
	r := claims[0]
	address, err := servicename.ParseKnownAs(r.KnownAs)
	if err != nil {
		r.KnownAs = fmt.Sprintf("%.80q", r.KnownAs)
		return r, err
	}

	if err := checkService(r.Service); err != nil {
		return r, err
	}
	if len(claims) > 1 {
		var names []string
		for _, claim := range claims {
			names = append(names, claim.Service)
		}
		return r, fmt.Errorf("%s all use this address; contact your administrator", listing.FirstFew(names, ", "))
	}
	if s.UpRuns && r.Port == 0 {
		return r, fmt.Errorf("%s %w", r.Service, errNoPort)
	}

	ips, err := s.realAddresses(ctx, address)
	if err != nil {
		return r, err
	}
	if s.isGateway(ctx, address, ips) {
		return r, errors.New("it's an agent's address, which Curfew needs to reach directly")
	}

	r.Real = ips
	return r, nil
}

// realAddresses returns Redirect.Real. A line in the hosts file takes all ports of its name. So the name of a gateway
// keeps its addresses, and so does a name that has a line already.
func (s *survey) realAddresses(ctx context.Context, address servicename.KnownAs) (ips []netip.Addr, err error) {
	if ip, ok := address.IP(); ok {
		return []netip.Addr{ip}, nil
	}

	for _, line := range s.hosts.others[address.Host] {
		if servicename.CheckIP(line.ip) != nil {
			return nil, fmt.Errorf("line %d of %s maps the name to %s; remove the name from that line",
				line.number, hostsPath, line.ip)
		}
		ips = append(ips, line.ip)
	}

	if ips == nil && s.gateways[address.Host] != nil {
		if ips, err = s.gatewayAddresses(ctx, address); err != nil {
			return nil, err
		}
	}

	slices.SortFunc(ips, netip.Addr.Compare)
	ips = slices.Compact(ips)
	return ips, checkReal(ips)
}

func (s *survey) gatewayAddresses(ctx context.Context, address servicename.KnownAs) ([]netip.Addr, error) {
	if s.hosts.own[address.Host].IsValid() {
		return nil, fmt.Errorf("an agent now uses this name, and the entry in %s hides that agent; "+
			"run the installation twice", hostsPath)
	}

	ips, err := s.lookUp(ctx, address.Host)
	if old := s.installed[address.String()]; err != nil && len(old.Real) > 0 { // DNS may be down for a moment
		return slices.Clone(old.Real), nil
	}
	if err != nil || len(ips) == 0 {
		return nil, errors.New("an agent also uses this name, and its IPv4 address couldn't be resolved")
	}

	for i := range ips {
		ips[i] = ips[i].Unmap()
	}
	return ips, nil
}

// isGateway reports whether a redirect would catch Curfew's own connections.
func (s *survey) isGateway(ctx context.Context, address servicename.KnownAs, ips []netip.Addr) bool {
	if len(ips) == 0 {
		return false
	}
	if slices.Contains(s.gateways[address.Host], strconv.Itoa(int(address.Port))) {
		return true
	}

	reached := s.gatewaysAt(ctx, address.Port)
	return slices.ContainsFunc(ips, func(ip netip.Addr) bool { return reached[ip] })
}

// gatewaysAt returns the IP addresses of the gateways with a port. It looks them up only once.
func (s *survey) gatewaysAt(ctx context.Context, port uint16) map[netip.Addr]bool {
	if reached := s.gatewayIPs[port]; reached != nil {
		return reached
	}

	reached := map[netip.Addr]bool{}
	text := strconv.Itoa(int(port))
	for host, ports := range s.gateways {
		if !slices.Contains(ports, text) {
			continue
		}
		found, _ := s.lookUp(ctx, host) // a gateway without an address is not reached anyway
		for _, ip := range found {
			reached[ip.Unmap()] = true
		}
	}

	s.gatewayIPs[port] = reached
	return reached
}
