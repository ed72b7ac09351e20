// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/session"
)

// selector translates a request. After Select, whereErr returns an error if the expression of the request failed for a session.
func (x *Executor) selector(req api.KillRequest) (sel session.Selector, whereErr func() error, err error) {
	sel = session.Selector{All: req.All, ID: req.Session, Subject: req.Subject, Group: req.Group, Service: req.Service,
		Issuer: req.Issuer}
	if req.Node != "" {
		sel.Service, _ = api.SplitService(req.Service) // see findElsewhere
		sel.Where = x.usesNode(sel.Service, req.Node, req.OwnService)
	}
	if req.Where == "" {
		return sel, func() error { return nil }, nil
	}
	compiled, err := authz.CompileSelector(req.Where)
	if err != nil {
		return sel, nil, &api.Error{Code: api.CodeBadRequest, Message: "where: " + err.Error(),
			Hint: "docs/reference/policy.md lists what an expression can use"}
	}
	now := x.Clock.Wall()
	usesNode := sel.Where
	var failed []error
	sel.Where = func(s session.Session, conns []*session.Connection) bool {
		if usesNode != nil && !usesNode(s, conns) {
			return false
		}
		ok, err := compiled.Match(&s, conns, now)
		if err != nil {
			failed = append(failed, fmt.Errorf("session %s: %w", s.ID.Short(), err))
		}
		return ok
	}
	return sel, func() error {
		if len(failed) == 0 {
			return nil
		}
		return &api.Error{Code: api.CodeBadRequest,
			Message: fmt.Sprintf("where: the expression failed for %d sessions, so no sessions were killed: %v",
				len(failed), failed[0]),
			Hint: `guard fields that may be missing, for example: has(identity.email) && identity.email == "..."`}
	}, nil
}

// usesNode returns the condition of api.KillRequest.Node. An empty service stands for all.
func (x *Executor) usesNode(service, node string, own bool) func(session.Session, []*session.Connection) bool {
	here := strings.EqualFold(node, x.self.Name)
	served := x.Agent.Catalog().ServedBy(node)
	wanted := func(name string) bool {
		plain, host := api.SplitService(name)
		if own && host != "" && !strings.EqualFold(host, node) {
			return false
		}
		return service == "" || plain == service
	}
	connected := func(c *session.Connection) bool { return here && wanted(c.Service) }
	used := func(application string) bool { return wanted(application) && slices.Contains(served, application) }
	return func(s session.Session, conns []*session.Connection) bool {
		return slices.ContainsFunc(conns, connected) || slices.ContainsFunc(s.Applications, used)
	}
}
