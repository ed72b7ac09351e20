// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"fmt"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// application translates the settings of a web application for package web.
func application(s config.Service) web.Application {
	port := s.PublicPort
	if port == 0 && len(s.Listen) > 0 {
		port = int(s.Listen[0].Port())
	}
	if s.Kubernetes != nil {
		s.UpstreamHost = s.KubernetesHost()
	}
	return web.Application{
		Name: s.Name, Port: port,
		Host: s.Host, Token: s.IdentityToken, TrustedOrigins: s.TrustedOrigins, IdleIgnore: s.IdleIgnore,
		WarningBar: s.WarningBar, UpstreamHost: s.UpstreamHost, Headers: s.Headers, PassGroups: s.PassGroups,
		PercentEncode: s.HeaderEncoding == config.HeaderEncodingPercent, MaxHeaderSize: s.MaxHeaderSize,
	}
}

// services returns the services of a configuration.
func (p *proxyProcess) services(c *runtimeConfig) ([]proxy.Service, error) {
	list, err := c.proxyServices()
	for i, s := range list {
		s.Application.Kubernetes = p.kubernetesOf(c, &c.Services[i])
		if rule := c.Services[i]; rule.Connectors != nil {
			list[i].At = p.serviceAt(rule, s)
		} else {
			list[i] = p.withApplication(s)
		}
	}
	return list, err
}

// withApplication connects a web application with policy and the signer. It leaves other services as they are.
func (p *proxyProcess) withApplication(s proxy.Service) proxy.Service {
	if s.Protocol == proxy.ProtocolHTTP {
		name, origin := s.Name, "https://"+s.Application.Host
		s.Application.Admit = func(r web.Request) (func(), error) { return p.admitRequest(name, r) }
		s.Application.Sign = func(user *session.Session, size int) (string, error) {
			return p.appTokens.TokenWithin(user, origin, size)
		}
	}
	return s
}

// admitRequest is web.Application.Admit.
func (p *proxyProcess) admitRequest(service string, r web.Request) (finish func(), err error) {
	open := &authz.OpenRequest{Request: authz.Request{Method: r.Method, Path: r.Path, Overridden: r.Overridden},
		Key: r.Session.Key, Service: service, Source: r.Source, End: r.End, Upgrade: r.Upgrade}
	if err := p.handover.BeginRequest(open); err != nil {
		return nil, fmt.Errorf("%w: %w", session.ErrRequestDenied, err)
	}
	return func() { p.handover.FinishRequest(open) }, nil
}
