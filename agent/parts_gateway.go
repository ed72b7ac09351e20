// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/gateway"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/providerlogout"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/signals"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/proxy"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// metricsListener is the key of the metrics address among the listeners of a handover, before the address itself.
const metricsListener = "metrics "

// setUpProxy opens all TCP listeners. It keeps those of the old process whose addresses stay.
func (p *proxyProcess) setUpProxy() error {
	var kept map[string]*net.TCPListener
	if p.old != nil {
		kept = p.old.Listeners
	}
	defer func() {
		for _, l := range kept {
			_ = l.Close() // its address is no longer configured
		}
	}()
	if err := p.listenForMetrics(kept); err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	services, err := p.services(p.initial)
	if err != nil {
		return err
	}
	signIn := p.cluster.Forward(p.signIn, signIns{p})
	p.gateway = gateway.New(gateway.Config{Addr: net.TCPAddrFromAddrPort(p.initial.Listen[0]), Revokes: revokes,
		Handler: p.handover.Handler(handover.Gateway, p.gatewayHandler(signIn)), HealthCheck: p.health.Check, Log: p.log,
		Misdirected: func(host string) bool { return p.proxy.IsApplication(host) }})
	p.pages = p.signIn.Applications(signIn, p.appTokens.Keys(p.cluster.AppKeys, p.cluster.IsRemoved))
	l := p.initial.Limits
	p.proxy, err = proxy.New(proxy.Config{
		Services: services, Gateway: addresses(p.initial.Listen), Listeners: kept, Agent: proxyAgent{p},
		Pages:    switchedPages{p.pages, p.handover, p.handover.Handler(handover.Pages, p.pages)},
		Sessions: p.handover, Policy: p.handover, Gate: p.handover, Observer: p.handover,
		Accounts: p.handover, Signer: p.signer, Connectors: p.connectors(), Statements: p.terminator.Statements,
		Clock: p.clock, Logger: p.log, Node: p.initial.Name,
		Limits: proxy.Limits{Handshake: l.HandshakeTimeout, Unauthenticated: l.Unauthenticated,
			UnauthenticatedPerSource: l.UnauthenticatedPerSource},
	})
	if err != nil {
		return err
	}

	p.proxy.ContinueAfter(kill.FirstConnectionID())
	p.handover.Connect(p.proxy, p.pages)
	p.statements.proxy.Store(p.proxy)
	p.participant.Serve = p.proxy.ServeDrill
	p.health.Proxy, p.doctor.Relay = p.proxy, p.proxy
	return nil
}

// proxyAgent is the proxy.Agent of the process.
type proxyAgent struct{ *proxyProcess }

func (p proxyAgent) ServeAPI(c *tls.Conn)                      { p.gateway.Take(c) }
func (p proxyAgent) URL() string                               { return p.config.Load().URL }
func (p proxyAgent) KeepAlive() time.Duration                  { return p.config.Load().KeepAlive }
func (p proxyAgent) TrustsProxy(a netip.Addr) bool             { return p.config.Load().TrustsProxy(a) }
func (p proxyAgent) HealthCheck(r *http.Request) (int, string) { return p.health.Check(r) }

func (p proxyAgent) Certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	return p.certs.Gateway.Get(hello)
}

// switchedPages are the pages on the hosts of web applications. Those that need sessions follow a handover.
type switchedPages struct {
	*identity.Applications
	handover *handover.Switch
	handler  http.Handler
}

func (s switchedPages) KeyOf(r *http.Request) (session.Key, bool) { return s.handover.KeyOf(r) }

func (s switchedPages) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.handler.ServeHTTP(w, r) }

// gatewayHandler serves the requests that end sessions, and the sign-in API.
func (p *proxyProcess) gatewayHandler(signIn http.Handler) http.Handler {
	mux := http.NewServeMux()
	logout := providerlogout.New(providerlogout.Config{Providers: p.openID, SAML: p.saml, Revoker: p.revoker,
		DropSignIns: p.signIn.DropSignIns, Log: p.log, Counts: &p.metrics.Logins})
	for _, path := range providerlogout.Paths() {
		mux.Handle(path, logout)
	}
	for _, path := range signals.Paths() {
		mux.Handle(path, p.signals)
	}
	mux.Handle(saml.PathMetadata, p.saml)
	admins := &administrators{p.signIn, p.machines, p.registry, p.authorizer, p.table, p.clock}
	mux.Handle(api.PathAdmin, admins.handler(p.control))
	mux.Handle("/", identity.LimitForms(signIn))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A kill would reach no other node. The administration API refuses it with an error in its own format.
		if err := p.cluster.Waiting(); err != nil && revokes(r) && !strings.HasPrefix(r.URL.Path, api.PathAdmin) {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// revokes reports whether a request to the gateway can end sessions.
func revokes(r *http.Request) bool {
	for _, path := range append(signals.Paths(), providerlogout.Paths()...) {
		if strings.HasPrefix(r.URL.Path, path) {
			return true
		}
	}

	route, isAdmin := strings.CutPrefix(r.URL.Path, api.PathAdmin)
	if isAdmin {
		return r.Method == http.MethodPost && slices.Contains([]string{"v1/kill", "v1/locks", "v1/grants/revoke"}, route)
	}
	return r.Method == http.MethodDelete && r.URL.Path == api.PathSession
}

// listenForMetrics opens the listener for Prometheus, if one is configured, or takes it out of kept.
func (p *proxyProcess) listenForMetrics(kept map[string]*net.TCPListener) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", p.metrics.Handler())
	all := gateway.HealthCheck(p.health.Check).Before(p.handover.Handler(handover.Metrics, mux)) // checks never wait
	p.metricsHandler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.handover.Moved() {
			w.Header().Set("Connection", "close")
		}
		all.ServeHTTP(w, r)
	})
	addr := p.initial.Metrics
	p.metricsSocket = kept[metricsListener+addr.String()]
	delete(kept, metricsListener+addr.String())
	if p.metricsSocket != nil || !addr.IsValid() {
		return nil
	}
	network := "tcp"
	if addr.Addr().Is4() {
		network = "tcp4" // for Go, "tcp" with 0.0.0.0 means IPv6 addresses, too
	}
	l, err := net.Listen(network, addr.String())
	p.metricsSocket, _ = l.(*net.TCPListener)
	return err
}

func (p *proxyProcess) serveMetrics(ctx context.Context) error {
	if p.metricsSocket == nil {
		return nil
	}
	l := p.handover.Listener(proxy.SkipHeaders(gateway.KeepReserve(p.metricsSocket), proxyAgent{p}.TrustsProxy, p.log))
	return gateway.Serve(ctx, l, &http.Server{Handler: p.metricsHandler}, p.log)
}

func (p *proxyProcess) serveControl(ctx context.Context) error {
	l, err := net.FileListener(p.controlSocket)
	_ = p.controlSocket.Close() // the listener has its own
	if err != nil {
		return fmt.Errorf("control socket: %w", err)
	}
	return p.control.Serve(ctx, p.handover.Listener(l), p.controlHandler)
}

// Declines implements proxy.Agent. The old process of an upgrade no longer knows the state of the node.
func (p proxyAgent) Declines(hello *tls.ClientHelloInfo, service string) bool {
	if p.wantsAnotherServer(hello, service) {
		return true
	}

	if !slices.Contains(hello.SupportedProtos, api.ALPNIfReady) || p.handover.Moved() {
		return false
	}

	connector := servicename.Host(service)
	connectorAway := connector != "" && !p.hub.Ready(connector)
	return p.health.IsOutOfService() || p.cluster.Admit(service) != nil || p.table.Suspending() || connectorAway
}

// wantsAnotherServer checks the mark of a server, and api.ALPNReplicaOf.
func (p *proxyProcess) wantsAnotherServer(hello *tls.ClientHelloInfo, service string) bool {
	if mark := firstProtocol(hello, tunnelhello.MarkPrefix); mark != "" && p.fleet.Get().DiffersFromMark(mark, service) {
		return true
	}

	node, ok := strings.CutPrefix(firstProtocol(hello, api.ALPNReplicaOf), api.ALPNReplicaOf)
	return ok && p.fleet.Get().DiffersFrom(node, service)
}

// firstProtocol returns a name from ALPN with a prefix, or "". Only the first counts: a stranger can send thousands.
func firstProtocol(hello *tls.ClientHelloInfo, prefix string) string {
	for _, protocol := range hello.SupportedProtos {
		if strings.HasPrefix(protocol, prefix) {
			return protocol
		}
	}
	return ""
}

// services returns the services of a configuration.
func (p *proxyProcess) services(c *settings.Proxy) ([]proxy.Service, error) {
	list, err := proxyServices(c)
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
		s.Application.Agent = applicationAgent{p, s.Name, "https://" + s.Application.Host}
	}
	return s
}

// applicationAgent is the web.Agent of one service.
type applicationAgent struct {
	*proxyProcess
	service, origin string
}

func (p applicationAgent) Sign(user *session.Session, size int) (string, error) {
	return p.appTokens.Token(user, p.origin, size)
}

func (p applicationAgent) Admit(r web.Request) (finish func(), err error) {
	open := &authz.OpenRequest{Method: r.Method, Path: r.Path, Overridden: r.Overridden,
		Key: r.Session.Key, Service: p.service, Source: r.Source, End: r.End, Upgrade: r.Upgrade}
	if err := p.handover.BeginRequest(open); err != nil {
		return nil, fmt.Errorf("%w: %w", session.ErrRequestDenied, err)
	}
	return func() { p.handover.FinishRequest(open) }, nil
}

// kubernetesOf translates the key kubernetes of a service for package web. It returns nil without that key.
func (p *proxyProcess) kubernetesOf(c *settings.Proxy, s *config.Service) *web.Kubernetes {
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
