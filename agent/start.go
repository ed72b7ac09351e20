// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/gateway/certificates"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/host/memory"
	"github.com/curfew-proxy/curfew/agent/host/sandbox"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// RunProxy is the unprivileged process. The privileged process must have started it. It serves until that one says drain, or ctx is
// done.
func RunProxy(ctx context.Context, version string, log *slog.Logger) error {
	p := &proxyProcess{version: version, log: log, started: time.Now(), tasks: newTasks(ctx, log)}
	defer p.close()
	defer p.tasks.stop()
	memory.Tune()
	err := p.take([]step{
		{"harden process", sandbox.Harden},
		{"take over from the privileged process", p.inherit},
		{"open the state marker", p.openMark},
		{"watch the state directory", p.watchState},
		{"enter the sandbox", p.enterSandbox},
		{"connect to the old process", p.meetPredecessor},
		{"open the state directory", func() error { return stateFormat.Claim(p.initial.State) }},
		{"set up certificates", func() error { return p.openCertificates(ctx) }},
		{"open sessions", p.openSessions},
		{"report a restore", p.reportRestore},
		{"record a join", p.noteJoin},
		{"set up policy", p.setUpPolicy},
		{"set up sign-in", p.setUpSignIn},
		{"set up revocation", p.setUpRevocation},
		{"set up handovers", p.setUpHandover},
		{"set up health", p.setUpHealth},
		{"set up control", p.setUpControl},
		{"connect the components", p.connect},
	})
	if err == nil {
		err = p.take(p.lastSteps(ctx))
	}
	if err != nil {
		if p.old != nil && p.enforcer != nil {
			_ = p.enforcer.GiveUp(err) // the privileged process also notices the exit
		}
		return err
	}
	return p.run()
}

// openSessions makes the parts that know sessions and end them, and fills the table. Each step uses only the parts above it.
func (p *proxyProcess) openSessions() (err error) {
	if p.bootID, err = hostclock.BootID(); err != nil {
		return err
	}
	if err := p.setUpAudit(); err != nil {
		return err
	}
	if err := p.openTable(); err != nil {
		return err
	}

	p.setUpPauses()
	p.setUpCluster()
	p.setUpCatalog()
	p.setUpSearch()
	p.setUpParticipant()
	p.setUpTerminator()
	p.setUpOrders()

	if p.old != nil {
		return p.old.CopyTable(p.adopt)
	}
	return p.restoreSessions()
}

// connect gives the parts their ways to those that were made after them. Until now, no session could end, and no other
// node could ask anything. setUpProxy does the same for the proxy.
func (p *proxyProcess) connect() error {
	p.table.Observe(sessionObserver{p})
	p.terminator.Policy = p.authorizer
	p.terminator.Observer = endObserver{p.observer(), p}
	p.statements.handover = p.handover
	p.orders.Agent = orderAgent{p}
	p.audit.Used = p.orders.NoteUse
	p.hub.Connect(hubAgent{p})
	p.metrics.Watch(metricsSource{p})

	if p.cluster != nil {
		p.cluster.Connect(cluster.Parts{Sessions: clusterSessions{p}, Catalog: p.fleet, Connectors: p.hub,
			TokenKeys: tokenKeys{p}})
	}
	return nil
}

// lastSteps returns the steps that need the state directory or the network. In an upgrade, all that the configuration
// can make fail comes before the commit.
func (p *proxyProcess) lastSteps(ctx context.Context) []step {
	if p.old == nil {
		return []step{
			{"join the cluster", func() error { return p.joinCluster(ctx) }}, // a local kill can make a cutoff for it
			{"set up revocation", p.loadOrders},
			{"open listeners", p.setUpProxy},
			{"load the connectors", p.loadConnectors},
			{"reach the providers", p.reachProviders},
		}
	}
	return []step{
		{"open listeners", p.setUpProxy},
		{"reach the providers", p.reachProviders},
		{"wait for the commit", p.awaitCommit},
		{"open the state directory", p.resumeState},
		{"load the connectors", p.loadConnectors},
		{"take over the connections", p.takeOver},
	}
}

// step is a step in the start of the process.
type step struct {
	name string
	do   func() error
}

func (p *proxyProcess) take(steps []step) error {
	for _, step := range steps {
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.name, p.explainOwner(err))
		}
	}
	return nil
}

// inherit takes over what the privileged process hands to this one.
func (p *proxyProcess) inherit() error {
	in, err := enforcer.Inherit()
	if err != nil {
		return err
	}
	p.controlSocket = in.Control
	p.replacement = in.Replacement
	if in.Link != nil {
		p.old = &predecessor{link: in.Link}
	}
	if p.trail, err = trail.NewClient(in.Records); err != nil {
		return err
	}
	defer in.Settings.Close() // read only
	if p.enforcer, err = enforcer.NewClient(in.Pair); err != nil {
		return err
	}
	if p.initial, err = settings.Read(in.Settings); err != nil {
		return err
	}
	p.initial.Join = cmp.Or(p.initial.Join, p.initial.FirstWord(p.initial.Cluster.TokenFile))
	p.config = settings.NewLive(p.initial)
	if offset := os.Getenv(settings.WallOffsetEnv); offset != "" {
		if p.clock.WallOffset, err = time.ParseDuration(offset); err != nil {
			return fmt.Errorf("%s: %w", settings.WallOffsetEnv, err)
		}
		p.log.Warn("the wall clock is set wrong, for a test", "offset", p.clock.WallOffset)
	}
	p.signer = signer.NewClient(p.initial.Run, p.clock)
	if p.initial.Enforcement == config.EnforceUserspace {
		return nil
	}
	if p.kernel, err = bpf.NewTagger(); err != nil {
		return err
	}
	p.testNumber = session.FirstNumber(p.clock.Boot())
	return p.kernel.SelfTest(p.testNumber) // without a gate the proxy must not serve
}

func (p *proxyProcess) openCertificates(ctx context.Context) error {
	p.certs = certificates.New(p.config, p.clock, p.log)
	return p.certs.OpenNode(ctx, p.old != nil || p.replacement)
}

// noteJoin must follow reportRestore.
func (p *proxyProcess) noteJoin() error { return p.certs.NoteJoin() }

func (p *proxyProcess) enterSandbox() error {
	paths := p.initial.SandboxPaths()
	if int(p.initial.Owner) == os.Geteuid() {
		return sandbox.EnterSharingUser(paths)
	}
	return sandbox.Enter(paths)
}

// close closes the parts that were opened, in reverse order.
func (p *proxyProcess) close() {
	if p.proxy != nil {
		p.proxy.Close()
	}
	if p.cluster != nil && !p.released {
		if err := p.cluster.Close(); err != nil {
			p.log.Error("cluster not closed", "error", err)
		}
	}
	if p.alarm != nil {
		_ = p.alarm.Close() // read only
	}
	if p.store != nil && !p.released {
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
