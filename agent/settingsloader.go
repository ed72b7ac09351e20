// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"encoding/json"
	"strings"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/enforcer"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/agent/rundir"
)

// settingsLoader reads the configuration for the proxy process, at the start and at each reload.
type settingsLoader struct {
	options  Options
	initial  *config.Config            // the agent started with it, and some keys keep these values
	warnings atomic.Pointer[[]string]  // of the last load
	limits   atomic.Pointer[ownLimits] // of the last load
	trail    *trail.Writer             // gets its limits from each configuration that is accepted
}

func (l *settingsLoader) load() (enforcer.Settings, error) {
	var warnings []string
	c, err := loadConfig(l.options.ConfigPath, func(p *config.Problem) {
		l.options.Log.Warn("doubtful configuration", "warning", p.Error())
		warnings = append(warnings, p.Error())
	})
	l.warnings.Store(&warnings)
	if err != nil {
		return enforcer.Settings{}, err
	}
	l.limits.Store(new(ownLimitsOf(c)))
	fixed := keepFixed(c, l.initial)
	r, err := newRuntimeConfig(c)
	if err != nil {
		return enforcer.Settings{}, err
	}
	r.Version, r.Join, r.Fixed, r.Host = settingsVersion, l.options.Join, fixed, readHost()
	if r.TokenKey, err = rundir.TokenKey(c.Run, tokenstore.KeySize); err != nil {
		return enforcer.Settings{}, err
	}
	content, err := json.Marshal(r)
	return enforcer.Settings{Content: content, Env: proxyEnv(r.hasTokens()), MaxAge: c.Limits.OldProcessAge,
		DrainTimeout: c.Limits.DrainTimeout + drainMargin}, err
}

// recordReload applies the limits of the audit trail, and writes the outcome of a reload for curfew reload.
// The enforcer has called load before.
func (l *settingsLoader) recordReload(r enforcer.ReloadResult) {
	record := rundir.ReloadRecord{Began: r.Began, Note: r.Note, Warnings: strings.Join(*l.warnings.Load(), "\n")}
	if r.Err != nil {
		record.Error = r.Err.Error()
	} else {
		c := l.limits.Load()
		l.trail.SetLimits(c.AuditKeep, c.AuditSize)
	}
	if err := record.Write(l.initial.Run); err != nil {
		l.options.Log.Error("outcome of the reload not written: curfew reload will not learn of it", "error", err)
	}
}
