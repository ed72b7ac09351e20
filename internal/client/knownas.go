// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client/addresses"
)

// KnownAddresses returns the addresses that the services of an agent are known as, for `curfew addresses`. With nil
// for services, it takes those that `curfew up` has last seen. Up may be nil. It does not ask the agent.
func KnownAddresses(home string, agent Address, services []api.Service, up *Up) addresses.Catalog {
	store := OpenStore(home, agent)
	c := addresses.Catalog{Agent: agent.String(), UpRuns: up != nil && !up.Closing}
	if services == nil {
		c.Unknown = store.readJSON(servicesFile, &services) != nil
	}

	v := store.loadCluster()
	seen := map[string]bool{} // the replicas of a service can be listed one by one
	for _, s := range services {
		if s.Host != "" {
			c.Gateways = append(c.Gateways, net.JoinHostPort(s.Host, agent.port))
		}
		if s.KnownAs == nil {
			continue
		}
		if whole, _ := v.listed(s.Name); whole.Servers != nil { // NAME.NODE has the addresses of each server
			continue
		}

		listed := s.Name
		if v.Cluster != "" {
			listed = cmp.Or(v.listedName(s.Name, agent), s.Name)
		}
		if !seen[listed] {
			c.Offers = append(c.Offers, offersOf(s, up)...)
		}
		seen[listed] = true
	}

	if len(c.Offers) > 0 {
		c.Gateways = append(c.Gateways, gatewaysOf(home)...)
	}
	return c
}

func offersOf(s api.Service, up *Up) (list []addresses.Redirect) {
	var local netip.AddrPort
	if up != nil {
		local, _ = netip.ParseAddrPort(up.Services[s.Name]) // port 0 after an error
	}

	for _, knownAs := range s.KnownAddresses() {
		list = append(list, addresses.Redirect{KnownAs: knownAs, Service: s.Name, Port: local.Port()})
	}
	return list
}

// gatewaysOf returns each host:port that the user's client connects to: all agents, their nodes, and the HTTPS proxy.
func gatewaysOf(home string) (list []string) {
	for _, agent := range KnownAgents(home) {
		list = append(list, agent.String())
		for _, n := range OpenStore(home, agent).loadCluster().Nodes {
			list = append(list, strings.ToLower(n.Address), strings.ToLower(n.Direct))
		}

		request := &http.Request{URL: &url.URL{Scheme: "https", Host: agent.String()}}
		if proxy, _ := http.ProxyFromEnvironment(request); proxy != nil { // a connection reports a bad setting
			list = append(list, proxyGateway(proxy))
		}
	}
	return list
}

// proxyGateway returns the host:port of a proxy, whose URL need not have a port.
func proxyGateway(proxy *url.URL) string {
	usual := map[string]string{"http": "80", "https": "443", "socks5": "1080", "socks5h": "1080"}
	return net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), usual[proxy.Scheme]))
}
