// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"net"
	"net/http"
	"os"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/configaudit"
	"github.com/curfew-proxy/curfew/agent/audit/forward"
	"github.com/curfew-proxy/curfew/agent/audit/metrics"
	"github.com/curfew-proxy/curfew/agent/audit/search"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/pauses"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/gateway"
	"github.com/curfew-proxy/curfew/agent/gateway/hub"
	"github.com/curfew-proxy/curfew/agent/gateway/tunnelends"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/agent/health/drill"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/host/memory"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/apptoken"
	"github.com/curfew-proxy/curfew/agent/identity/machine"
	"github.com/curfew-proxy/curfew/agent/identity/notices"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/agent/kill/revocation"
	"github.com/curfew-proxy/curfew/agent/kill/scim"
	"github.com/curfew-proxy/curfew/agent/kill/signals"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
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
	orders     *kill.Executor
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
