// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/atomicfile"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/forward"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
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
	"github.com/curfew-proxy/curfew/agent/internal/scim"
	"github.com/curfew-proxy/curfew/agent/memory"
	"github.com/curfew-proxy/curfew/agent/metrics"
	"github.com/curfew-proxy/curfew/agent/revocation"
	"github.com/curfew-proxy/curfew/agent/revocation/signals"
	"github.com/curfew-proxy/curfew/agent/sandbox"
	"github.com/curfew-proxy/curfew/agent/servercert"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/agent/store"
	"github.com/curfew-proxy/curfew/agent/terminator"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/gossip/pki"
	"github.com/curfew-proxy/curfew/proxy"
)

// wallOffsetEnv sets the wall clock of an agent wrong, for tests: a duration. No deadline may depend on it.
const wallOffsetEnv = "CURFEW_TEST_WALL_OFFSET"

// stateFormat covers the journal of ends, and the notes of kill --local. The session file and the cluster's directory
// have versions of their own.
var stateFormat = atomicfile.Format{Name: "state", Version: 1}

// proxyProcess holds the parts of the unprivileged process. The steps of RunProxy set the fields in this order. They do not change
// while the process runs. No part knows this struct.
type proxyProcess struct {
	version string
	log     *slog.Logger
	started time.Time
	clock   hostclock.Clock

	// From the privileged process.
	controlSocket *os.File
	enforcer      *enforcer.Client
	trail         *trail.Client
	kernel        *bpf.Tagger                   // nil with enforcement in user space
	initial       *runtimeConfig                // at the start
	config        atomic.Pointer[runtimeConfig] // now

	stateEvents *os.File // for terminator.Config; nil: there are none

	mark     *os.File         // for store.Config; nil: there is none
	identity *pki.Identity    // the key and the certificates of this node
	keptCert *tls.Certificate // the gateway's certificate from the first release, or nil

	// Sessions: what the agent knows, and how it ends.
	events     *control.Events
	metrics    *metrics.Metrics
	forward    *forward.Forwarder
	audit      *audit.Recorder
	store      *store.Store
	alarm      *hostclock.Alarm
	table      *session.Table
	cluster    *cluster.Node // nil: this node is in no cluster
	terminator *terminator.Terminator
	authorizer *authz.Authorizer

	// Sign-ins and revocations.
	cert      *servercert.Source
	openID    *openid.Providers
	saml      *saml.Providers
	registry  *registry.Registry
	tokens    *tokenstore.Store
	wiper     *memory.Wiper
	machines  *machine.Authenticator
	signIn    *identity.Handler
	appTokens *apptoken.Issuer
	revoker   *revocation.Revoker
	scim      *scim.Service
	signals   *signals.Reloadable

	// What listens.
	view    *control.TableView
	killer  *revocation.Killer
	control *control.Server
	gateway *gateway.Server
	proxy   *proxy.Proxy

	draining drainState
}

// RunProxy is the unprivileged process. The privileged process must have started it. It serves until that one says drain, or ctx is
// done.
func RunProxy(ctx context.Context, version string, log *slog.Logger) error {
	p := &proxyProcess{version: version, log: log, started: time.Now()}
	defer p.close()
	memory.Tune()
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"harden process", sandbox.Harden},
		{"take over from the privileged process", p.inherit},
		{"open the mark", p.openMark},
		{"watch the state directory", p.watchState},
		{"enter the sandbox", func() error { return sandbox.Enter(p.initial.State, p.initial.Audit.Dir) }},
		{"open the state directory", func() error { return stateFormat.Claim(p.initial.State) }},
		{"set up certificates", func() error { return p.openIdentity(ctx) }},
		{"open sessions", p.openSessions},
		{"report a restore", p.reportRestore},
		{"set up policy", p.setUpPolicy},
		{"set up sign-in", p.setUpSignIn},
		{"set up revocation", p.setUpRevocation},
		{"join the cluster", func() error { return p.joinCluster(ctx) }},
		{"set up control", p.setUpControl},
		{"open listeners", p.setUpProxy},
	} {
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.name, p.explainOwner(err))
		}
	}
	return p.run(ctx)
}

// inherit takes over what the privileged process hands to this one.
func (p *proxyProcess) inherit() error {
	in, err := enforcer.Inherit()
	if err != nil {
		return err
	}
	p.controlSocket = in.Control
	if p.trail, err = trail.NewClient(in.Records); err != nil {
		return err
	}
	defer in.Settings.Close() // read only
	if p.initial, err = readRuntimeConfig(in.Settings); err != nil {
		return err
	}
	p.config.Store(p.initial)
	if offset := os.Getenv(wallOffsetEnv); offset != "" {
		if p.clock.WallOffset, err = time.ParseDuration(offset); err != nil {
			return fmt.Errorf("%s: %w", wallOffsetEnv, err)
		}
		p.log.Warn("the wall clock is set wrong, for a test", "offset", p.clock.WallOffset)
	}
	if p.enforcer, err = enforcer.NewClient(in.Pair); err != nil {
		return err
	}
	if p.initial.Enforcement == config.EnforceUserspace {
		return nil
	}
	if p.kernel, err = bpf.NewTagger(); err != nil {
		return err
	}
	// Without a gate the proxy must not serve. The number is lower than all that the table uses.
	return p.kernel.SelfTest(session.FirstNumber(p.clock.Boot()))
}

// close closes the parts that were opened, in reverse order.
func (p *proxyProcess) close() {
	if p.proxy != nil {
		p.proxy.Close()
	}
	if p.cluster != nil {
		if err := p.cluster.Close(); err != nil {
			p.log.Error("cluster not closed", "error", err)
		}
	}
	if p.alarm != nil {
		_ = p.alarm.Close() // read only
	}
	if p.store != nil {
		if err := p.store.Close(); err != nil {
			p.log.Error("session file not closed", "error", err)
		}
	}
	if p.mark != nil {
		_ = p.mark.Close() // each write was synchronised
	}
	if p.stateEvents != nil {
		_ = p.stateEvents.Close() // read only
	}
	if p.kernel != nil {
		_ = p.kernel.Close() // the gate stays
	}
	if p.enforcer != nil {
		_ = p.enforcer.Close()
	}
}

// run runs all parts. It returns when the process has drained, or with the error of the first part that fails.
func (p *proxyProcess) run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	group, ctx := errgroup.WithContext(ctx)
	parts := []func(context.Context) error{
		p.trail.Run, p.forward.Run, p.store.Run, p.table.Run, p.terminator.Run, p.authorizer.Run,
		p.openID.Run, p.saml.Run, p.tokens.Run, p.wiper.Run, p.signIn.Run, p.revoker.Run, p.signals.Run, p.scim.Run,
		p.proxy.Run, p.gateway.Run, p.serveControl, p.serveMetrics, p.reloads, p.renewCertificates,
		func(ctx context.Context) error { return p.enforcer.Run(ctx, p.proxy.Probe) },
		func(ctx context.Context) error { return p.drain(ctx, stop) },
	}
	if p.cluster != nil {
		parts = append(parts, p.cluster.Run)
	}
	for _, part := range parts {
		group.Go(func() error { return part(ctx) })
	}
	if err := p.enforcer.Ready(); err != nil {
		return err
	}
	p.log.Info("serving", "name", p.initial.Name, "version", p.version, "listeners", p.proxy.Addrs(),
		"fingerprint", api.FingerprintOf(p.cert.Chain()...).String())
	return group.Wait()
}

func (p *proxyProcess) serveControl(ctx context.Context) error {
	l, err := net.FileListener(p.controlSocket)
	if err != nil {
		return fmt.Errorf("control socket: %w", err)
	}
	return p.control.Serve(ctx, l)
}

// drain waits until the privileged process says drain. It then gives connections time to end by themselves, and stops the process.
func (p *proxyProcess) drain(ctx context.Context, stop func()) error {
	select {
	case <-ctx.Done():
		return nil
	case <-p.enforcer.Drain():
	}
	defer stop()
	p.draining.stop()
	timeout := p.config.Load().Limits.DrainTimeout
	p.log.Info("draining", "timeout", timeout)
	if p.cluster != nil {
		defer p.cluster.Leave() // after the last connection: the node takes part until then
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	go func() {
		select {
		case <-p.enforcer.Hurry():
			cancel()
		case <-ctx.Done():
		}
	}()
	if err := p.proxy.WindDown(ctx); err != nil {
		p.log.Warn("connections cut at the end of draining", "error", err)
	}
	return p.enforcer.Goodbye()
}
