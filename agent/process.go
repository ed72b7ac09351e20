// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"net"
	"net/http"
	"os"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/forward"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/enforcer"
	"github.com/curfew-proxy/curfew/agent/gateway"
	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/apptoken"
	"github.com/curfew-proxy/curfew/agent/identity/machine"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/agent/internal/access/notices"
	"github.com/curfew-proxy/curfew/agent/internal/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/internal/check/drill"
	"github.com/curfew-proxy/curfew/agent/internal/check/health"
	"github.com/curfew-proxy/curfew/agent/internal/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/internal/members/fanout"
	"github.com/curfew-proxy/curfew/agent/internal/members/pauses"
	"github.com/curfew-proxy/curfew/agent/internal/order"
	"github.com/curfew-proxy/curfew/agent/internal/scim"
	"github.com/curfew-proxy/curfew/agent/internal/trail/configaudit"
	"github.com/curfew-proxy/curfew/agent/internal/trail/search"
	"github.com/curfew-proxy/curfew/agent/internal/tunnel/hub"
	"github.com/curfew-proxy/curfew/agent/internal/tunnel/tunnelends"
	"github.com/curfew-proxy/curfew/agent/memory"
	"github.com/curfew-proxy/curfew/agent/metrics"
	"github.com/curfew-proxy/curfew/agent/revocation"
	"github.com/curfew-proxy/curfew/agent/revocation/signals"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/agent/store"
	"github.com/curfew-proxy/curfew/agent/terminator"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/ssh/logins"
	"github.com/curfew-proxy/curfew/proxy"
)

// proxyProcess holds the parts of the unprivileged process. The steps of RunProxy set the fields. They do not change
// while the process runs. No part and no feature knows this struct.
type proxyProcess struct {
	*environment
	inherited
	old   *predecessor // nil unless an upgrade has started this process
	tasks *tasks

	stateEvents *os.File // for terminator.Config; nil: there are none
	mark        *os.File // for store.Config; nil: there is none

	sessionParts
	signInParts
	listeningParts

	// Features that draw on several parts.
	certs        certificates
	revalidation revalidationReport
	auditSearch  *search.Searcher
	draining     drainState
	sshAccounts  sshAccounts

	serving  atomic.Bool // all parts exist and run
	drained  atomic.Bool // the time for the last connections is over
	released bool        // the session file and the cluster are closed: another process has them

	tunnelEnds tunnelends.Log
	notices    notices.Board

	configHistory *configaudit.History       // run opens it; then only reloads use it
	unused        atomic.Pointer[unusedKeys] // see the method unusedKeys
}

// inherited comes from the privileged process.
type inherited struct {
	controlSocket *os.File
	enforcer      *enforcer.Client
	trail         *trail.Client
	signer        *signer.Client
	kernel        *bpf.Tagger // nil with enforcement in user space
	testNumber    uint64      // of the session in tests of the gate; it is lower than all that the table uses
	replacement   bool        // see enforcer.Inherited
}

// sessionParts know the sessions, and end them.
type sessionParts struct {
	events     *control.Events
	metrics    *metrics.Metrics
	forward    *forward.Forwarder
	audit      *audit.Recorder
	store      *store.Store
	alarm      *hostclock.Alarm
	table      *session.Table
	pauses     *pauses.Watcher
	cluster    *cluster.Node  // nil: this node is in no cluster
	fanout     *fanout.Fanout // without a cluster, its roster has only this node
	fleet      *fleet
	hub        *hub.Hub
	terminator *terminator.Terminator
	logins     *logins.Tracker
	orders     *order.Executor
	authorizer *authz.Authorizer

	participant *drill.Participant
}

// signInParts talk to providers: they create sessions, and hear of the orders to end them.
type signInParts struct {
	openID       *openid.Providers
	saml         *saml.Providers
	registry     *registry.Registry
	tokens       *tokenstore.Store
	tokensLoaded chan struct{} // closed when tokens has those from the disk
	wiper        *memory.Wiper
	machines     *machine.Authenticator
	signIn       *identity.Handler
	appTokens    *apptoken.Issuer
	revoker      *revocation.Revoker
	scim         *scim.Service
	signals      *signals.Reloadable
}

// listeningParts serve clients and operators.
type listeningParts struct {
	handover *handover.Switch
	view     *control.TableView
	health   *health.Monitor
	control  *control.Server
	gateway  *gateway.Server
	pages    *identity.Applications
	proxy    *proxy.Proxy

	metricsSocket  *net.TCPListener // or nil
	metricsHandler http.Handler
}

// useNow uses what a Prepare method returns, without waiting for other parts.
func useNow(use func(), err error) error {
	if err == nil {
		use()
	}
	return err
}
