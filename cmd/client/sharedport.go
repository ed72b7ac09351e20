// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// checksOwner is ChecksOwner, as a variable for tests.
var checksOwner = ChecksOwner

// portLogsIn reports whether a connection to a service's local port is logged in at its server without any further
// proof. Such a port serves other users only if the user has asked for that. SSH also needs the session's key.
func portLogsIn(s api.Service) bool { return s.Accounts != nil && s.Protocol != "ssh" }

// uncheckedPort says why a service with portLogsIn gets no port on a system without ChecksOwner.
func uncheckedPort(service string) *api.Error {
	return &api.Error{Code: api.CodeForbidden,
		Message: service + " gets no local port: it needs no password, and on this system curfew cannot keep " +
			"other users from logging in as you",
		Hint: "if you trust all users of this computer, start curfew with --allow-other-users"}
}

// CheckPort returns an error if Serve and Run would refuse all connections: the service is a database with accounts,
// this system lacks ChecksOwner, and AllowOtherUsers is not set.
func (t *Tunnel) CheckPort() error {
	if t.portLogsIn && !t.AllowOtherUsers && !checksOwner {
		return uncheckedPort(t.service)
	}
	return nil
}

// descriptionLifetime is the longest time for which a sharedPort serves others after its service has gained accounts.
const descriptionLifetime = 2 * time.Second

// sharedPort guards a port that serves other users although the user has not asked for that: it is from an older
// version, is not on loopback, or the system lacks ChecksOwner. Its service can gain accounts at any time.
type sharedPort struct {
	mu     sync.Mutex // guards the fields below
	asked  time.Time
	answer func() (api.Service, error)
}

// admission returns an error if a local connection must not use a tunnel.
type admission func(context.Context, *Tunnel) error

func admitAll(context.Context, *Tunnel) error { return nil }

// admission returns the check for a new connection. Call it right after Accept, as ownerCheck.
func (p *sharedPort) admission(ctx context.Context, local net.Conn, shared bool) admission {
	if !shared {
		return admitAll
	}
	checkOwner := ownerCheck(ctx, local, checksOwner)
	return func(ctx context.Context, t *Tunnel) error {
		if t.protocol == "ssh" || t.protocol == "http" { // their ports never log in
			return nil
		}
		service, err := p.describe(ctx, t)
		switch {
		case err != nil || !portLogsIn(service):
			return err
		case !checksOwner:
			err = uncheckedPort(t.service)
		default:
			err = checkOwner()
		}
		if err == nil {
			return nil
		}
		return &api.Error{Code: api.CodeForbidden, Message: fmt.Sprintf("the service has accounts now; %s", describe(err))}
	}
}

// describe asks a node of the tunnel's service about it. Connections share an answer, but no later one gets an error.
func (p *sharedPort) describe(ctx context.Context, t *Tunnel) (api.Service, error) {
	p.mu.Lock()
	if time.Since(p.asked) > descriptionLifetime {
		p.asked, p.answer = time.Now(), sync.OnceValues(func() (api.Service, error) {
			node := t.agent.via(t.agent.toService(t.service))
			defer node.http.CloseIdleConnections()
			return node.Service(ctx, t.service)
		})
	}
	answer := p.answer
	p.mu.Unlock()
	service, err := answer()
	if err != nil {
		p.mu.Lock()
		p.asked = time.Time{}
		p.mu.Unlock()
	}
	return service, err
}
