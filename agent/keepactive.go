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
	service, name := p.config.Load().FindService(req.Service)
	if service == nil || p.authorizer.CheckOpen(s, name, source) != nil {
		return api.KeptActive{}, &api.Error{Code: api.CodeForbidden,
			Message: fmt.Sprintf("this node has no service %.128q that you may use", req.Service),
			Hint:    "see your services with: curfew status"}
	}
	if err := p.cluster.Admit(name); err != nil {
		return api.KeptActive{}, &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Hint: "try again later"}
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
