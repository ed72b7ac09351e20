// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"crypto"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// This file has what a Handler asks of the parts above it.

// Cluster knows what all nodes offer, including this one. It is a *fleet.Fleet.
type Cluster interface {
	// ID, Authorities and Endorsements return the fields Cluster, CA and Endorsements of api.AgentInfo.
	ID() string
	Authorities() []byte
	Endorsements() []string
	// Gateways returns the nodes with a provider, the best choice first.
	Gateways() []api.CatalogNode
	// Sites returns the web applications.
	Sites() []Site

	// CatalogFor is Services.ServicesFor for all nodes. CatalogWithClosed adds the services that are closed now.
	CatalogFor(s session.Session, source netip.AddrPort) api.Catalog
	CatalogWithClosed(s session.Session, source netip.AddrPort) api.Catalog
	// GrantEnd returns api.BrowserStatus.Grant for the ends up to a limit.
	GrantEnd(s session.Session, source netip.Addr, service string, limit time.Time) *api.AccessEnd
	// Confirmation returns the time until a session ends unless its provider confirms it, and whether the provider
	// should have done so by now. Zero means no such limit.
	Confirmation(s *session.Session) (left time.Duration, overdue bool)
}

// Access answers the requests of live sessions about services. Errors for the user are *api.Error.
type Access interface {
	// Ends returns the ends that policy sets for a session up to a limit, the earliest first. An empty service
	// means all. Allowed is false if the rules allow none of these services now.
	Ends(s session.Session, source netip.Addr, service string, limit time.Time) (_ []api.AccessEnd, allowed bool)
	// Notice returns the value of api.BrowserStatus.Notice.
	Notice(s session.Session, service string) *api.Notice
	// UsesDashboard reports whether the user gets a link to the dashboard.
	UsesDashboard(s session.Session, source netip.AddrPort) bool
	// SignSSH returns a certificate for the session's key. The empty account means all accounts of the session.
	SignSSH(ctx context.Context, s session.Session, key crypto.PublicKey, service, account string,
		source netip.AddrPort) (api.SSHCertificate, error)

	// KeepActive counts a request as activity.
	KeepActive(s session.Session, req api.KeepActiveRequest, source netip.AddrPort) (api.KeptActive, error)
	// NoteInput counts the input at a user's computer as activity.
	NoteInput(s session.Session, report api.InputReport, source netip.AddrPort) error

	// TunnelEnd returns the value of api.TunnelEnd.Why.
	TunnelEnd(context.Context, session.Identity, api.TunnelEndRequest) *api.Error
	// EndLostTunnels ends connections that the session's client has lost.
	EndLostTunnels(context.Context, session.Session, api.LostTunnels) error
	// RecordRefusal records that a session may not use a service, whose name comes from the user. If why is nil, it
	// asks the rules, and records nothing if they allow the service. It must not block.
	RecordRefusal(s session.Session, service string, source netip.AddrPort, why error)
}

// Recorder is an *audit.Recorder. Its methods don't block.
type Recorder interface {
	// UserRefused records a refused sign-in. User is empty if it is not known.
	UserRefused(user session.Identity, source netip.Addr, event, message string)
	// LastRefusal returns the value of api.Service.Refusal for a session.
	LastRefusal(id session.ID, service string) string
}
