// SPDX-License-Identifier: Apache-2.0

//go:build linux

package settings

import (
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/host/sandbox"
	"github.com/curfew-proxy/curfew/internal/session"
)

// This file has the values that several parts derive from the settings.

// Words returns the words of a file, such as a list of tokens with one a line.
func (r *Proxy) Words(path string) []string {
	return strings.Fields(string(r.FileContents[path]))
}

// FirstWord returns the only word of a file, or "".
func (r *Proxy) FirstWord(path string) string {
	if list := r.Words(path); len(list) > 0 {
		return list[0]
	}
	return ""
}

// Gateway returns host:port of the URL that clients use.
func (r *Proxy) Gateway() string {
	u, err := url.Parse(r.URL)
	if err != nil || u.Host == "" {
		return r.URL // validated: does not happen
	}
	if u.Port() == "" {
		return net.JoinHostPort(u.Hostname(), "443")
	}
	return u.Host
}

// DirectAddress returns the host:port at which clients reach this node and no other, or "" without a cluster.
func (r *Proxy) DirectAddress() string {
	host, _, err := net.SplitHostPort(r.Cluster.Advertise)
	if err != nil {
		return ""
	}
	for _, a := range r.Listen {
		switch {
		case a.Addr().IsUnspecified():
			return net.JoinHostPort(host, strconv.Itoa(int(a.Port())))
		case !a.Addr().IsLoopback() && !a.Addr().IsLinkLocalUnicast():
			return a.String()
		}
	}
	return r.Listen[0].String()
}

// CertificateHosts returns the names and addresses for a self-made certificate.
func (r *Proxy) CertificateHosts() []string {
	hosts := []string{"localhost", "127.0.0.1", "::1", r.Name}
	if r.givenName != "" && r.givenName != r.Name {
		hosts = append(hosts, r.givenName)
	}
	for _, address := range []string{r.Gateway(), r.DirectAddress()} {
		if host, _, err := net.SplitHostPort(address); err == nil {
			hosts = append(hosts, host)
		}
	}
	for _, s := range r.Services {
		if s.Host != "" {
			hosts = append(hosts, s.CertificateHost())
		}
	}
	for _, a := range r.Listen {
		if !a.Addr().IsUnspecified() {
			hosts = append(hosts, a.Addr().String())
		}
	}
	return hosts
}

// HasSender reports whether a system is configured to tell the agent about the users of an issuer.
func (r *Proxy) HasSender(issuer string) bool {
	return slices.ContainsFunc(r.SCIM, func(s config.SCIM) bool { return s.Issuer == issuer }) ||
		slices.ContainsFunc(r.Signals, func(s config.Signal) bool {
			return s.Issuer == issuer && len(s.Issuers) == 0 || slices.Contains(s.Issuers, issuer)
		})
}

// UseName gives a configuration the name that the node has. Only an explicit other name needs a restart.
func (r *Proxy) UseName(name string) {
	r.Name = name

	r.Fixed = slices.DeleteFunc(r.Fixed, func(key string) bool { return key == "name" })
	if r.ExplicitName != "" && r.ExplicitName != name {
		r.Fixed = slices.Insert(r.Fixed, 0, "name")
	}
}

// CountsPerson reports whether the tunnels to a service can be watched.
func CountsPerson(s *config.Service) bool {
	return s.IdleCounts == config.IdleCountsPerson && !s.CountKeepAlives && !s.IgnoreActivity
}

// Describe describes a service to users, without its upstream. An address without a host is on the agent's host.
func Describe(s *config.Service) api.Service {
	described := api.Service{Name: s.Name, Protocol: s.Protocol, Host: s.Host, Passthrough: s.Passthrough,
		Require: api.RequireOf(session.Requirement(s.Require)), PauseTimeout: api.Seconds(s.PauseTimeout),
		CountsPerson: CountsPerson(s)}
	if s.Kubernetes != nil {
		described.Protocol = api.ProtocolKubernetes
		described.Host = "" // no browser can use it
	}
	if len(s.Accounts) > 0 {
		described.Accounts = &[]string{} // each session has its own
	}
	if len(s.KnownAs) > 0 {
		described.KnownAs = &s.KnownAs
	}
	if len(s.Listen) > 0 {
		described.Address = fmt.Sprintf(":%d", s.Listen[0].Port())
	}
	return described
}

// ClusterDir returns the directory of the node's keys and peers.
func (r *Proxy) ClusterDir() string { return filepath.Join(r.State, "cluster") }

// SandboxPaths returns the paths that the proxy process opens. The privileged process reads the others for it.
func (r *Proxy) SandboxPaths() sandbox.Paths {
	paths := sandbox.Paths{Writable: r.State, Scratch: rundir.SlotDir(r.Run), Readable: r.Audit.Dir, Sockets: r.Run}
	if u, err := url.Parse(r.Audit.Syslog); err == nil && u.Scheme == "unix" {
		paths.Socket = u.Path
	}
	return paths
}
