// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
)

// SetConnectors replaces the names of the connectors, for Service.At. It keeps all connections.
func (p *Proxy) SetConnectors(names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.connectors = names
	r := *p.routes.Load()
	before := r.services
	ofConnector := func(_ string, s *service) bool { return s.connector != "" }
	r.services, r.hosts = maps.Clone(r.services), maps.Clone(r.hosts)
	maps.DeleteFunc(r.services, ofConnector)
	maps.DeleteFunc(r.hosts, ofConnector)
	p.addConnectorsLocked(&r, before)
	p.routes.Store(&r)
	maps.DeleteFunc(p.counts, func(name string, n *atomic.Int64) bool {
		return servicename.Host(name) != "" && r.services[name] == nil && n.Load() == 0
	})
}

// addConnectorsLocked adds the services of all connectors to r. It reuses those in kept, which may be nil.
func (p *Proxy) addConnectorsLocked(r *routes, kept map[string]*service) {
	for _, rule := range r.forConnectors {
		for _, connector := range p.connectors {
			s, ok := rule.At(connector)
			if !ok || r.hosts[s.Application.Host] != nil {
				continue
			}
			svc := kept[s.Name]
			if svc == nil {
				svc = newService(s, p.countLocked(s.Name), &p.routes)
				svc.connector = connector
			}
			r.add(svc)
		}
	}
}

// ofConnector returns a service of the connector that is the first label of rest, or nil.
func (r *routes) ofConnector(name, rest string) *service {
	connector, _, _ := strings.Cut(rest, ".")
	return r.services[name+"."+connector]
}

// isForConnectors reports whether a service with connectors has a name.
func (r *routes) isForConnectors(name string) bool {
	return slices.ContainsFunc(r.forConnectors, func(s Service) bool { return s.Name == name })
}

// chooseNamesake returns the service for the server name NAME.REST, if both the node and its connectors have NAME. The
// node's own service does not take just any REST here: it would get the clients of a connector that is gone.
func (r *routes) chooseNamesake(own *service, rest string) *service {
	s := own
	namesNode := rest == "" || rest == r.gateway || strings.HasPrefix(rest+".", r.node+".")
	if !namesNode {
		s = r.ofConnector(own.Name, rest)
	}

	if s == nil || s.Application.Host != "" {
		return nil
	}
	return s
}

// gatewayHost returns the host of the gateway's URL in lower case, or "".
func (p *Proxy) gatewayHost() string {
	u, err := url.Parse(p.cfg.Agent.URL())
	if err != nil {
		return ""
	}
	return strings.ToLower(u.Hostname())
}
