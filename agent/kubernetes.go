// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// kubernetesOf translates the key kubernetes of a service for package web. It returns nil without that key.
func (p *proxyProcess) kubernetesOf(c *runtimeConfig, s *config.Service) *web.Kubernetes {
	if s.Kubernetes == nil {
		return nil
	}

	path := s.Kubernetes.TokenFile
	first := c.Password(path) // during a reload, the active configuration does not have the file yet
	return &web.Kubernetes{
		Service:  s.Name,
		Token:    func() string { return cmp.Or(p.config.Load().Password(path), first) },
		Provider: p.providerForKubernetes,
	}
}

// providerForKubernetes is web.Kubernetes.Provider. No provider has a dot in its name, so people never share a prefix
// with machines, or with the sessions that operators create.
func (p *proxyProcess) providerForKubernetes(s *session.Session) string {
	switch s.Method {
	case session.MethodControl:
		return "sessions.create"
	case session.MethodToken:
		if name := p.fleet.Get().MachineName(s.Identity.Issuer); name != "" {
			return "machines." + name
		}
		return ""
	}
	return p.fleet.Get().ProviderName(s.Identity.Issuer)
}
