// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/authority"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// Limits of the server. They leave the processor and the descriptors to kills, whatever the proxy process does.
const (
	requestsPerSecond = 500
	requestsAtOnce    = 16
	requestTimeout    = 2 * time.Second
)

// Services has the services that have an authority, by config.Service.Key.
type Services map[string]service

type service struct {
	*config.Service
	authority *authority.Authority
}

// Load reads the authorities of a configuration. With an error, it still returns those that it could read.
func Load(c *config.Config) (Services, error) {
	all := Services{}
	var errs []error
	for i := range c.Services {
		s := &c.Services[i]
		if s.AuthorityFile == "" {
			continue
		}
		if a, err := s.ReadAuthority(); err != nil {
			errs = append(errs, fmt.Errorf("service %s: %w", s.Name, err))
		} else {
			all[s.Key()] = service{s, a}
		}
	}
	return all, errors.Join(errs...)
}

// Fingerprints returns the fingerprint of each service's authority.
func (all Services) Fingerprints() map[string]string {
	prints := map[string]string{}
	for name, s := range all {
		prints[name] = s.authority.Fingerprint()
	}
	return prints
}

// ServerConfig configures a Server.
type ServerConfig struct {
	RunDir   string
	UID, GID uint32 // of the proxy process
	Node     string
	Record   func(api.AuditRecord) // is called before a certificate is sent
}

// Server signs certificates for the children of this process. Only one goroutine may call its methods.
type Server struct {
	cfg   ServerConfig
	inUse atomic.Pointer[configuration]
	stop  func() // nil while there is no socket
}

// cancelGrace is how long after a reload the server still signs for cancels by the configuration before.
const cancelGrace = 10 * time.Second

type configuration struct {
	services, before Services
	since            time.Time
}

// NewServer returns a Server without services. The caller must call Close.
func NewServer(c ServerConfig) *Server { return &Server{cfg: c} }

// Use replaces the services. The socket is made when the first service has an authority.
func (s *Server) Use(all Services) error {
	next := &configuration{services: all, since: time.Now()}
	if old := s.inUse.Load(); old != nil {
		next.before = old.services
	}
	s.inUse.Store(next)
	if len(all) == 0 || s.stop != nil {
		return nil
	}
	l, err := rundir.ListenForChild("unixpacket", SocketPath(s.cfg.RunDir), s.cfg.UID, s.cfg.GID)
	if err != nil { // so nobody can ask for these services
		return fmt.Errorf("certificate socket: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { s.serve(ctx, l) })
	s.stop = func() {
		cancel()
		_ = l.Close() // nothing waits to be sent
		serving.Wait()
	}
	return nil
}

// Close removes the socket, and waits for the requests under way.
func (s *Server) Close() {
	if s.stop != nil {
		s.stop()
		s.stop = nil
	}
}

func (s *Server) serve(ctx context.Context, l *net.UnixListener) {
	var requests errgroup.Group
	requests.SetLimit(requestsAtOnce)
	for limit := rate.NewLimiter(requestsPerSecond, requestsAtOnce); limit.Wait(ctx) == nil; {
		if conn, err := l.AcceptUnix(); err == nil {
			requests.Go(func() error { return s.answer(conn) })
		}
	}
	_ = requests.Wait() // the errors are those of clients that have gone
}

func (s *Server) answer(conn *net.UnixConn) error {
	defer conn.Close()
	if !rundir.IsChild(conn) {
		return nil
	}
	_ = conn.SetDeadline(time.Now().Add(requestTimeout)) // fails on a closed connection only
	message := make([]byte, maxMessage)
	n, err := conn.Read(message)
	if err != nil {
		return err
	}
	certificate, err := s.sign(message[:n])
	answer := append([]byte{answerSigned}, certificate...)
	if err != nil {
		answer = append([]byte{answerRefused}, err.Error()...)
	}
	_, err = conn.Write(answer)
	return err
}

// sign returns the certificate for a request, and records it.
func (s *Server) sign(message []byte) (certificate []byte, err error) {
	r, err := decode(message)
	if err != nil {
		return nil, err
	}
	service, err := s.inUse.Load().serviceFor(&r)
	if err != nil {
		return nil, err
	}
	c := authority.Content{Key: r.Key, Accounts: r.Accounts, Serial: 1 + rand.Uint64N(math.MaxInt64), Signed: time.Now()}
	if service.Protocol != config.ProtocolMySQL { // MySQL compares the whole subject
		c.Holder = session.Holder(r.Name, r.Session)
	}
	if certificate, err = service.sign(c, servicename.Host(r.Service)); err != nil {
		return nil, err
	}
	s.cfg.Record(api.AuditRecord{Time: c.Signed, Node: s.cfg.Node, Action: api.AuditCertificate, Service: r.Service,
		Account: strings.Join(c.Accounts, ","), Session: r.Session, Issuer: r.Issuer, Subject: r.Subject,
		UserName: r.Name, Message: fmt.Sprintf("serial %d", c.Serial)})
	return certificate, nil
}

// sign returns a certificate. With the name of a connector, it opens only that host.
func (s service) sign(c authority.Content, connector string) (_ []byte, err error) {
	a := s.authority
	switch {
	case connector == "":
	case s.Protocol == config.ProtocolSSH:
		c.Accounts = slices.Clone(c.Accounts)
		for i, name := range c.Accounts {
			c.Accounts[i] = authority.Principal(name, connector)
		}
	default:
		if a, err = a.For(connector); err != nil {
			return nil, err
		}
	}
	if s.Protocol == config.ProtocolSSH {
		return a.SignSSH(c, s.GatewayAddresses)
	}
	return a.SignX509(c)
}

func (c *configuration) serviceFor(r *Request) (service, error) {
	s, err := c.services.find(r)
	if err != nil && r.Cancel && time.Since(c.since) < cancelGrace {
		if s, unknown := c.before.find(r); unknown == nil && s.Protocol != config.ProtocolSSH {
			return s, nil
		}
	}
	return s, err
}

// find returns the service of a request, if all its accounts are configured there, and have no password.
func (all Services) find(r *Request) (service, error) {
	s, ok := all[servicename.Key(r.Service)]
	if ok && s.Connectors != nil {
		ok = dialout.CheckName(servicename.Host(r.Service)) == nil
	}
	if !ok {
		return s, fmt.Errorf("service %q has no CA", r.Service)
	}
	configured := s.CertificateAccounts()
	if r.Cancel && s.Protocol == config.ProtocolMySQL {
		configured = append(configured, session.CancelUser)
	}
	for _, name := range r.Accounts {
		if !slices.Contains(configured, name) {
			return s, fmt.Errorf("%s has no account %q with a certificate", s.Name, name)
		}
	}
	return s, nil
}
