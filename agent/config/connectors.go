// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// MaxConnectorServices limits the services with Connectors, because each one exists for thousands of hosts.
const MaxConnectorServices = 64

const placeholder = "{connector}"

// ForConnector puts the name of a connector into a Host or a ServerName.
func ForConnector(text, name string) string { return strings.ReplaceAll(text, placeholder, name) }

// Key tells s from a service with the same name. It equals servicename.Key for each connection to s.
func (s *Service) Key() string {
	if s.Connectors != nil {
		return servicename.KeyForConnectors(s.Name)
	}
	return s.Name
}

// ServiceOf returns the settings for a connection's service, or nil.
func (c *Config) ServiceOf(name string) *Service {
	plain := servicename.Plain(name)
	key := servicename.Key(name)

	for i := range c.Services {
		if s := &c.Services[i]; s.Name == plain && s.Key() == key {
			return s
		}
	}
	return nil
}

// FindService finds a service by a name that people use, such as db, ssh.NODE or ssh.CONNECTOR. It also returns the
// name that its connections have. The service is nil if there is none. It does not check that a connector exists.
func (c *Config) FindService(requested string) (_ *Service, name string) {
	plain := servicename.Plain(requested)
	host := servicename.Host(requested)
	if own := c.ServiceOf(plain); own != nil && (host == "" || strings.EqualFold(host, c.Name)) {
		return own, plain
	}

	s := c.ServiceOf(servicename.KeyForConnectors(plain))
	switch {
	case s == nil:
		return nil, ""
	case host == "":
		return s, plain
	}
	return s, plain + "." + strings.ToLower(host)
}

// checkServiceNames allows a name once for a service with connectors, and once for a service without.
func (d *document) checkServiceNames(services []Service) {
	first := map[string]int{}
	for i := range services {
		s := &services[i]
		j, taken := first[s.Key()]
		if !taken || s.Name == "" {
			first[s.Key()] = i
			continue
		}

		hint := "give each one a unique name"
		if line, _ := d.whereValue(fmt.Sprintf("services[%d].name", j)); line > 0 {
			hint = fmt.Sprintf("the first one is on line %d", line)
		}
		hint += "; two services can only share a name if exactly one of them has connectors"
		d.wrong(fmt.Sprintf("services[%d].name", i), fmt.Sprintf("duplicate service name %q", s.Name), hint)
	}
}

// At returns the service that s is at one connector, as NAME.CONNECTOR.
func (s Service) At(connector string) Service {
	s.Name, s.Host = s.Name+"."+connector, ForConnector(s.Host, connector)
	if s.UpstreamTLS != nil {
		s.UpstreamTLS = new(*s.UpstreamTLS)
		s.UpstreamTLS.ServerName = ForConnector(s.UpstreamTLS.ServerName, connector)
	}
	return s
}

// CertificateHost returns the name that a certificate needs for a web application: with connectors, a wildcard.
func (s *Service) CertificateHost() string {
	if _, domain, ok := strings.Cut(s.Host, "."); ok && s.Connectors != nil {
		return "*." + domain
	}
	return s.Host
}

// checkUpstream checks an address that the agent or a connector dials.
func (d *document) checkUpstream(key, address, usualPort string, byConnector bool) {
	switch {
	case !byConnector || dialout.Network(address) == "tcp" && !strings.Contains(address, "/"):
		d.checkHostPort(key, address, usualPort)
	case dialout.Network(address) == "tcp":
		d.wrong(key, fmt.Sprintf("%q is neither a host:port nor an absolute path", address),
			"for example, 127.0.0.1:"+usualPort+" or /run/app.sock")
	case len(address) > maxSocketPath:
		d.wrong(key, "the path is too long for a Unix socket", "move the socket")
	}
}

// checkConnectorServices checks the services that connectors reach.
func (d *document) checkConnectorServices(c *Config) {
	var earlier []*Service
	for i := range c.Services {
		s, key := &c.Services[i], fmt.Sprintf("services[%d]", i)
		switch {
		case s.Connectors == nil && strings.Contains(s.Host, placeholder):
			d.wrong(key+".host", placeholder+" is only for services with connectors", "add connectors: {LABEL: VALUE}")
		case s.Connectors == nil:
		case !c.Cluster.Enabled():
			d.wrongKey(key+".connectors", "connectors require a cluster, even if it has only one node",
				"add cluster: {listen: 0.0.0.0:7946} and restart the agent")
		case len(earlier) == MaxConnectorServices:
			d.wrongKey(key+".connectors", fmt.Sprintf("more than %d services have connectors", MaxConnectorServices),
				"have one service cover more connectors, and distinguish between them in allow")
		default:
			d.checkConnectorService(key, s)
			d.checkConnectorHost(key+".host", s, earlier)
			earlier = append(earlier, s)
		}
	}
}

func (d *document) checkConnectorService(key string, s *Service) {
	if err := dialout.Labels(s.Connectors).Check(); err != nil {
		d.wrongKey(key+".connectors", err.Error(), "for example, connectors: {env: prod}")
	}
	const ownPort = "one port can't serve multiple connectors"
	switch {
	case len(s.Listen) > 0:
		d.wrongKey(key+".listen", ownPort, "delete this key: clients use the main port")
	case len(s.PlainListen) > 0:
		d.wrongKey(key+".plain_listen", ownPort, "delete this key: clients use the main port")
	case s.Local:
		d.wrongKey(key+".local", "the service belongs to each connector, not to this node", "delete the line")
	case dialout.Network(s.Upstream) == "unix" && s.UpstreamTLS != nil && s.UpstreamTLS.ServerName == "" &&
		!s.UpstreamTLS.CAOnly:
		d.wrongKey(key+".upstream_tls", "a Unix socket has no name to check the server's "+
			"certificate against", "add server_name")
	}
	if s.CancelAs != nil || len(s.CertificateAccounts()) < len(s.Accounts) {
		d.warnOf(key+".connectors", "each of these hosts can see the service's passwords",
			"use accounts with certificates, or labels that only one host has")
	}
}

// checkConnectorHost requires host names that no other connector can get, whatever name it chooses.
func (d *document) checkConnectorHost(key string, s *Service, earlier []*Service) {
	if s.Host == "" {
		return
	}
	before, after, found := strings.Cut(s.Host, placeholder)
	if !found || strings.Contains(before, ".") || !strings.Contains(after, ".") || !isHostName(before+"x"+after) {
		d.wrong(key, "each connector needs its own host name",
			fmt.Sprintf(`put %s in the first label, as in "%s-%[1]s.example.com"`, placeholder, s.Name))
		return
	}
	for _, other := range earlier {
		b, a, _ := strings.Cut(other.Host, placeholder)
		if other.CertificateHost() == s.CertificateHost() && (strings.HasPrefix(before, b) || strings.HasPrefix(b, before)) &&
			(strings.HasSuffix(after, a) || strings.HasSuffix(a, after)) {
			d.wrong(key, "a connector could get the same host name from the "+other.Name+" service",
				"give the two services different prefixes or domains")
		}
	}
}
