// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/configaudit"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/authz/cuts"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/daemon/privileged"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/proxy"
)

// reloads uses each new configuration that the privileged process offers, until ctx is done.
func (p *proxyProcess) reloads(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var reviews sync.WaitGroup // of reloads whose policy engines are slow
	defer reviews.Wait()
	defer cancel()

	p.noteMovedAddress(ctx)
	for {
		select {
		case <-ctx.Done():
			return nil
		case r := <-p.enforcer.Reload():
			if err := p.reload(ctx, r, &reviews); err != nil {
				return err
			}
		}
	}
}

// reload uses a new configuration, and answers which keys need a restart and what was cut. If anything in it is
// wrong, the old one stays in use, and the answer says why.
func (p *proxyProcess) reload(ctx context.Context, r *enforcer.Reload, reviews *sync.WaitGroup) error {
	next, err := settings.Read(r.Settings)
	if err == nil {
		next.UseName(p.initial.Name)
	}
	if err == nil && next.Renewal != nil {
		return p.renew(r, next)
	}
	old, earlier := p.config.Load(), p.lastReload.Load()
	moved := p.cluster.NeedRestart(ctx) // first, because it looks up a name
	if err == nil {
		err = p.use(next)
	}
	if err != nil {
		p.recordReload("refused: " + err.Error())
		return r.Refuse(err)
	}
	unused := p.unusedKeysOf(next, moved)
	p.unused.Store(unused)
	note, briefAdvice := p.compare(old, next, unused)
	p.log.Info("configuration reloaded", "changed", note.Changed, "need_restart", note.NeedsRestart, "advice", note.Advice)
	detail := "changed: " + cmp.Or(strings.Join(note.Changed, ", "), "nothing")
	if len(note.NeedsRestart) > 0 {
		detail += "; needs a restart: " + strings.Join(note.NeedsRestart, ", ")
	}
	p.recordReload(detail)

	earlier.Finish()
	reload := p.lastReload.Load()
	note.Cut = new(reload.Review(ctx))
	note.Cut.List = nil // the command fetches both
	note.Cut.FailingEngines = nil
	reviews.Go(reload.Wait)
	p.recordConfig(configaudit.Reload) // after the cuts, which must not wait for a disk

	const seeLog = "see the agent's log for details on who the new limits apply to"
	for _, shorter := range []string{briefAdvice + "\n" + seeLog, seeLog} {
		if len(note.String()) > maxReloadNote {
			note.Advice = shorter
		}
	}
	return r.Accept(note.String())
}

// compare says what differs between two configurations.
func (p *proxyProcess) compare(old, next *settings.Proxy, unused *unusedKeys) (note rundir.ReloadNote, briefAdvice string) {
	limits, briefLimits := cuts.ExplainLimits(old.Config, next.Config)
	inForce := api.GrantsInForce(p.table.Grants(), p.clock.Wall())
	kept, briefKept := cuts.ExplainGrants(old.Config, next.Config, inForce)
	note.Advice = strings.TrimSpace(limits + "\n" + kept)
	briefAdvice = strings.TrimSpace(briefLimits + "\n" + briefKept)

	note.NeedsRestart = unused.names
	note.Changed = slices.DeleteFunc(settings.ChangedKeys(old, next),
		func(key string) bool { return slices.Contains(note.NeedsRestart, key) })
	return note, briefAdvice
}

func (p *proxyProcess) recordReload(detail string) {
	p.audit.Publish(api.Event{Type: api.EventReload, Detail: detail})
	p.audit.ConfigurationChanged(root, detail)
}

// recordFirstConfig records how the configuration of this process differs from that of the last one.
func (p *proxyProcess) recordFirstConfig() {
	p.configHistory = configaudit.Open(p.initial.State, p.audit.SettingsChanged)
	if p.old != nil {
		p.recordConfig(configaudit.Upgrade)
	} else {
		p.recordConfig(configaudit.Start)
	}
}

// recordConfig only logs an error, because the agent must also start and reload on a full disk.
func (p *proxyProcess) recordConfig(occasion configaudit.Occasion) {
	if err := p.configHistory.Record(settings.InEffect(p.initial, p.config.Load()), occasion); err != nil {
		p.log.Warn("configuration changes may be missing from the audit log", "error", err)
	}
	if err := p.fleet.SaveHistory(); err != nil {
		p.log.Warn("couldn't save the list of SSH and Kubernetes services", "error", err)
	}
}

// maxReloadNote is what the message to the privileged process has room for, in bytes.
const maxReloadNote = 1024

// root is the author of each reload in the audit trail. Nobody else can change the configuration.
var root = api.Caller{Name: "root"}

// prepare lets each part check its share of c, and changes nothing. The uses put c into use.
func (p *proxyProcess) prepare(c *settings.Proxy) (services []proxy.Service, uses []func(), err error) {
	if services, err = p.services(c); err != nil {
		return nil, nil, err
	}
	if err := p.tryListeners(c); err != nil {
		return nil, nil, err
	}
	for _, prepare := range []func(*settings.Proxy) (use func(), err error){
		p.certs.Prepare, p.fleet.Prepare, p.prepareProviders, p.prepareMachines, p.preparePolicy, p.prepareSignals,
		p.prepareReceivers,
	} {
		use, err := prepare(c)
		if err != nil {
			return nil, nil, err
		}
		uses = append(uses, use)
	}
	return services, uses, nil
}

// use makes c the active configuration, or changes nothing.
func (p *proxyProcess) use(c *settings.Proxy) error {
	services, uses, err := p.prepare(c)
	if err != nil {
		return err
	}
	reload := cuts.Begin(p.cutsConfig(c))
	if err := p.proxy.Update(services); err != nil { // nothing after this can fail
		return fmt.Errorf("services: %w", err)
	}
	p.lastReload.Store(reload)
	p.processPolicies.Store(new(processPolicies(c.Config)))
	p.config.Store(c)
	p.signer.Forget()
	for _, use := range uses {
		use()
	}
	p.fleet.Succession.Update()
	p.handover.Reconfigured()
	return nil
}

// prepareProviders also ends the sessions of removed providers. Browsers still come back to the URL of the start, which a reload does
// not change.
func (p *proxyProcess) prepareProviders(c *settings.Proxy) (use func(), err error) {
	replaceOpenID, err := p.openID.Prepare(openIDProviders(c, p.initial.URL))
	if err != nil {
		return nil, err
	}
	replaceSAML, err := p.saml.Prepare(samlProviders(c, p.initial.URL))
	if err != nil {
		return nil, err
	}
	return func() {
		var all []identity.Provider
		for _, removed := range replaceOpenID() {
			all = append(all, removed)
		}
		for _, removed := range replaceSAML() {
			all = append(all, removed)
		}
		for _, removed := range all {
			p.log.Warn("provider removed from the configuration: terminating its sessions from this node",
				"provider", removed.Name(), "issuer", removed.Issuer())
			p.revoker.EndOfProvider(removed.Issuer(), p.tokens.SessionsOf(removed), identity.ProviderRemovedEnd())
		}
	}, nil
}

func (p *proxyProcess) prepareMachines(c *settings.Proxy) (use func(), err error) {
	machines, err := machineIssuers(c)
	if err != nil {
		return nil, err
	}
	return p.machines.Prepare(machines)
}

func (p *proxyProcess) preparePolicy(c *settings.Proxy) (use func(), err error) {
	return p.authorizer.Prepare(authz.PolicyOf(c))
}

func (p *proxyProcess) prepareSignals(c *settings.Proxy) (use func(), err error) {
	s := signalSenders(c)
	s.Sessions, s.Log, s.Counts = p.revoker, p.log, &p.metrics.Logins
	s.Orders = p.orders
	s.SCIM = p.scim
	return p.signals.Prepare(s)
}

// TryReload says what a reload of the agent with a run directory would do, and changes nothing. It needs root.
//
// It reads the files itself, and asks the proxy process on the control socket.
func TryReload(ctx context.Context, run string) (rundir.ReloadResult, error) {
	info, err := rundir.Running(run)
	if err != nil {
		return rundir.ReloadResult{}, err
	}

	content, warnings, err := privileged.TrialSettings(info.Config, config.ServiceCredentials)
	result := rundir.ReloadResult{Config: info.Config, Warnings: warnings, DryRun: true}
	if err != nil {
		result.Error = err.Error()
		return result, nil
	}

	trial, err := control.NewClient(info.Socket).TryReload(ctx, content)
	result.Error = trial.Error
	result.Access = trial.Access
	result.RestartHint = trial.RestartHint
	result.Warnings = append(result.Warnings, trial.Warnings...)
	result.ReloadNote = rundir.ReloadNote{Changed: trial.Changed, NeedsRestart: trial.NeedsRestart, Advice: trial.Advice,
		Cut: trial.Cut}
	return result, err
}

// TryReload is the side of the proxy process. It takes the steps of reload that change nothing.
func (p operator) TryReload(ctx context.Context, content io.Reader) (api.ReloadTrial, error) {
	next, err := settings.Read(content)
	if err != nil {
		return api.ReloadTrial{}, &api.Error{Code: api.CodeBadRequest, Message: err.Error()}
	}
	next.Fixed = settings.KeepFixed(next.Config, p.initial.Config)
	next.UseName(p.initial.Name)

	if _, _, err := p.prepare(next); err != nil {
		return api.ReloadTrial{Error: err.Error()}, nil
	}

	unused := p.unusedKeysOf(next, p.cluster.NeedRestart(ctx))
	note, _ := p.compare(p.config.Load(), next, unused)
	if p.wouldSuspend(next) {
		const risk = "this node has no majority, so connections to strict services may also close"
		note.Advice = strings.TrimSpace(note.Advice + "\n" + risk)
	}

	trial := api.ReloadTrial{Changed: note.Changed, NeedsRestart: note.NeedsRestart, Advice: note.Advice,
		RestartHint: p.hintFor(unused)}
	for _, warning := range p.fleet.Succession.Try(p.certs.WouldShow(next)) {
		trial.Warnings = append(trial.Warnings, warning.String()+"; "+warning.Hint)
	}
	if slices.Contains(note.Changed, "providers") {
		trial.Warnings = append(trial.Warnings, "this doesn't check how the provider changes affect sign-ins and "+
			"groups; after the reload, test that with: curfew doctor --sign-in")
	}

	change := p.cutsConfig(next)
	trial.Cut, err = cuts.Try(ctx, change)
	if err != nil {
		return trial, err
	}

	var connectors []string
	for _, c := range p.fleet.Connectors() {
		connectors = append(connectors, c.Name)
	}
	trial.Access, err = cuts.CompareAccess(ctx, change, authz.PolicyOf(p.config.Load()), connectors)
	return trial, err
}

// cutsConfig asks the parts what a configuration would take away. It changes nothing.
func (p *proxyProcess) cutsConfig(next *settings.Proxy) cuts.Config {
	c := cuts.Config{Table: p.table, Authorizer: p.authorizer, Policy: authz.PolicyOf(next), Record: p.recordReload,
		TooOld: p.handover.OlderThan(next.Limits.OldProcessAge)}

	var removed []identity.Provider
	for _, provider := range p.openID.Missing(openIDProviders(next, p.initial.URL)) {
		removed = append(removed, provider)
	}
	for _, provider := range p.saml.Missing(samlProviders(next, p.initial.URL)) {
		removed = append(removed, provider)
	}

	for _, provider := range removed {
		c.Issuers = append(c.Issuers, provider.Issuer())
		c.Orphans = append(c.Orphans, p.tokens.SessionsOf(provider)...)
		c.Orphans = append(c.Orphans, p.revoker.Orphans(provider.Issuer(), providerIssuers(next))...)
	}
	return c
}

// wouldSuspend reports whether a configuration has services that this node can't serve now, for lack of a majority.
func (p *proxyProcess) wouldSuspend(next *settings.Proxy) bool {
	return p.cluster != nil && p.config.HasStrict(next, p.cluster.IsStrictByDefault()) && !p.cluster.Nodes().Majority
}
