// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"fmt"
	"net/netip"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/session"
)

// keepActive is identity.Config.KeepActive. It keeps no state: a request is activity like any other. So nothing is
// left when a client vanishes, and nothing needs to move to another node or process.
func (p *proxyProcess) keepActive(s session.Session, req api.KeepActiveRequest,
	source netip.AddrPort) (api.KeptActive, error) {
	service, name, err := p.serviceInUse(s, req.Service, source)
	if err != nil {
		return api.KeptActive{}, err
	}
	if err := p.checkKeepActive(&s, service); err != nil {
		p.audit.KeepActiveRefused(&s, name, source, err)
		return api.KeptActive{}, err
	}

	p.touch(s.ID)
	p.audit.KeptActive(&s, name, source, req.Program)

	return api.KeptActive{
		IdleTimeout:        api.Seconds(s.IdleTimeout),
		ServiceIdleTimeout: api.Seconds(service.IdleTimeout),
	}, nil
}

// noteInput is identity.Config.Input. It does not ask for idle_counts, because a tunnel stays watched after a reload.
// Nor does it ask for such a tunnel: behind a balancer, that can be at another node.
func (p *proxyProcess) noteInput(s session.Session, report api.InputReport, source netip.AddrPort) error {
	service, name, err := p.serviceInUse(s, report.Service, source)
	if err != nil {
		return err
	}

	if !service.IgnoreActivity {
		p.table.NoteInput(s.ID, name, p.clock.Boot().Add(-report.Age.Duration()))
	}
	return nil
}

// serviceInUse returns a service with its full name, if the session may have open connections to it at this node.
func (p *proxyProcess) serviceInUse(s session.Session, asked string,
	source netip.AddrPort) (*config.Service, string, error) {
	service, name := p.config.Load().FindService(asked)
	if service == nil || p.authorizer.CheckOpen(s, name, source) != nil {
		return nil, "", &api.Error{Code: api.CodeForbidden,
			Message: fmt.Sprintf("this node has no service %.128q that you may use", asked),
			Hint:    "see your services with: curfew status"}
	}
	if err := p.cluster.Admit(name); err != nil {
		return nil, "", &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Hint: "try again later"}
	}
	return service, name, nil
}

// checkKeepActive returns an error if the operator forbids it: at this node, or at the node whose idle timeout the
// session has.
func (p *proxyProcess) checkKeepActive(s *session.Session, service *config.Service) error {
	var message string
	switch {
	case p.config.Load().Sessions.ForbidKeepActive, p.fleet.Source.Get().ForbidsKeepActive(s.Origin.Node):
		message = "the operator forbids --keep-active (sessions.forbid_keep_active)"
	case service.IgnoreActivity:
		message = "the operator lets no use of " + service.Name + " keep a session active (ignore_activity)"
	default:
		return nil
	}
	return &api.Error{Code: api.CodeForbidden, Message: message,
		Hint: "run the command without --keep-active, or ask the operator"}
}
