// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/internal/access/cuts"
	"github.com/curfew-proxy/curfew/agent/internal/daemon/privileged"
	"github.com/curfew-proxy/curfew/agent/internal/daemon/settings"
	"github.com/curfew-proxy/curfew/agent/rundir"
)

// TryReload says what a reload of the agent with a run directory would do, and changes nothing. It needs root.
//
// It reads the files itself, and asks the proxy process on the control socket. It sends no signal, so an agent of an
// earlier release cannot take it for a reload.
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

// tryReload is the side of the proxy process. It takes the steps of reload that change nothing.
func (p *proxyProcess) tryReload(ctx context.Context, content io.Reader) (api.ReloadTrial, error) {
	next, err := readRuntimeConfig(content)
	if err != nil {
		return api.ReloadTrial{}, &api.Error{Code: api.CodeBadRequest, Message: err.Error()}
	}
	next.Fixed = settings.KeepFixed(next.Config, p.initial.Config)
	next.useName(p.initial.Name)

	if _, _, err := p.prepare(next); err != nil {
		return api.ReloadTrial{Error: err.Error()}, nil
	}

	unused := p.unusedKeysOf(next, p.cluster.NeedRestart(ctx))
	note, _ := p.compare(p.config.Load(), next, unused)
	if p.wouldSuspend(next) {
		const risk = "this node has no majority, so connections to strict services may end, too"
		note.Advice = strings.TrimSpace(note.Advice + "\n" + risk)
	}

	trial := api.ReloadTrial{Changed: note.Changed, NeedsRestart: note.NeedsRestart, Advice: note.Advice,
		RestartHint: p.hintFor(unused)}
	for _, warning := range p.fleet.succession.Try(p.certs.wouldShow(next)) {
		trial.Warnings = append(trial.Warnings, warning.String()+"; "+warning.Hint)
	}
	if slices.Contains(note.Changed, "providers") {
		trial.Warnings = append(trial.Warnings, "what the changed providers do to sign-ins and groups is not checked; "+
			"after the reload, try it with: curfew doctor --sign-in")
	}

	change := p.cutsConfig(next)
	trial.Cut, err = cuts.Try(ctx, change)
	if err != nil {
		return trial, err
	}

	var connectors []string
	for _, c := range *p.fleet.connectors.Load() {
		connectors = append(connectors, c.Name)
	}
	trial.Access, err = cuts.CompareAccess(ctx, change, p.config.Load().policy(), connectors)
	return trial, err
}

// cutsConfig asks the parts what a configuration would take away. It changes nothing.
func (p *proxyProcess) cutsConfig(next *runtimeConfig) cuts.Config {
	c := cuts.Config{Table: p.table, Authorizer: p.authorizer, Policy: next.policy(), Record: p.recordReload,
		TooOld: p.handover.OlderThan(next.Limits.OldProcessAge)}

	var removed []identity.Provider
	for _, provider := range p.openID.Missing(next.openIDProviders(p.initial.URL)) {
		removed = append(removed, provider)
	}
	for _, provider := range p.saml.Missing(next.samlProviders(p.initial.URL)) {
		removed = append(removed, provider)
	}

	for _, provider := range removed {
		c.Issuers = append(c.Issuers, provider.Issuer())
		c.Orphans = append(c.Orphans, p.tokens.SessionsOf(provider)...)
		c.Orphans = append(c.Orphans, p.revoker.Orphans(provider.Issuer(), next.issuers())...)
	}
	return c
}
