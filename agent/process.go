// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/configaudit"
	"github.com/curfew-proxy/curfew/agent/audit/forward"
	"github.com/curfew-proxy/curfew/agent/audit/metrics"
	"github.com/curfew-proxy/curfew/agent/audit/search"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/authz/cuts"
	"github.com/curfew-proxy/curfew/agent/authz/sshaccounts"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/pauses"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/control/server"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/gateway"
	"github.com/curfew-proxy/curfew/agent/gateway/certificates"
	"github.com/curfew-proxy/curfew/agent/gateway/fleet"
	"github.com/curfew-proxy/curfew/agent/gateway/hub"
	"github.com/curfew-proxy/curfew/agent/gateway/tunnelends"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/agent/health/doctor"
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

// proxyProcess holds the parts of the unprivileged process, in the order in which RunProxy makes them. The fields don't
// change while the process runs. No part knows this struct: the small types in the files parts_*.go stand between.
type proxyProcess struct {
	version string
	started time.Time
	log     *slog.Logger
	clock   hostclock.Clock
	tasks   *tasks

	inherited
	old         *predecessor // nil unless an upgrade has started this process
	mark        *os.File     // for store.Config; nil: there is none
	stateEvents *os.File     // for terminator.Config; nil: there are none
	certs       *certificates.Manager

	sessionParts
	signInParts
	listeningParts

	serving  atomic.Bool // all parts exist and run
	drained  atomic.Bool // the time for the last connections is over
	released bool        // the session file and the cluster are closed: another process has them

	configHistory   *configaudit.History       // run opens it; then only reloads use it
	unused          atomic.Pointer[unusedKeys] // see the method unusedKeys
	lastReload      atomic.Pointer[cuts.Reload]
	processPolicies atomic.Pointer[map[string]logins.Policy] // of the current settings, by service
}

// inherited comes from the privileged process.
type inherited struct {
	config        *settings.Live
	initial       *settings.Proxy // config.Initial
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
	bootID      string
	events      *server.Events
	metrics     *metrics.Metrics
	forward     *forward.Forwarder
	audit       *audit.Recorder
	store       *store.Store
	alarm       *hostclock.Alarm
	timebase    *replication.Timebase // nil without a cluster
	table       *session.Table
	pauses      *pauses.Watcher
	cluster     *cluster.Node  // nil: this node is in no cluster
	fanout      *fanout.Fanout // without a cluster, its roster has only this node
	fleet       *fleet.Fleet
	tunnelEnds  tunnelends.Log
	notices     notices.Board
	hub         *hub.Hub
	auditSearch *search.Searcher
	participant *drill.Participant
	logins      *logins.Tracker
	ledger      *logins.Ledger
	statements  statementHooks
	terminator  *terminator.Terminator
	orders      *kill.Executor
	authorizer  *authz.Authorizer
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
	appTokens    *apptoken.Issuer
	sshAccounts  *sshaccounts.Issuer
	signIn       *identity.Handler
	revalidation *health.Revalidation
	revoker      *revocation.Revoker
	scim         *scim.Service
	signals      *signals.Reloadable
}

// listeningParts serve clients and operators.
type listeningParts struct {
	handover *handover.Switch
	view     *server.TableView
	health   *health.Monitor
	doctor   *doctor.Doctor
	control  *server.Server
	gateway  *gateway.Server
	pages    *identity.Applications
	proxy    *proxy.Proxy

	controlHandler http.Handler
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
