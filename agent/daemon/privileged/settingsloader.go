// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"encoding/json"
	"os"
	"strings"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/audit/configaudit"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/authz/rulecheck"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/memory"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/internal/net/proxyenv"
	"github.com/curfew-proxy/curfew/internal/trust/keyhome"
)

// settingsLoader reads the configuration for the proxy process, at the start and at each reload.
type settingsLoader struct {
	options  Options
	initial  *config.Config            // the agent started with it, and some keys keep these values
	warnings atomic.Pointer[[]string]  // of the last load
	limits   atomic.Pointer[ownLimits] // of the last load
	trail    *trail.Writer             // gets its limits from each configuration that is accepted
	keys     *authorities              // nil in the check of an upgrade
	tracking *processTracking          // likewise
	starting atomic.Bool               // the next load is for the start of the agent
}

func (l *settingsLoader) load() (enforcer.Settings, error) {
	warnings := proxyenv.Sanitize()
	for _, warning := range warnings {
		l.options.Log.Warn("questionable environment", "warning", warning)
	}

	checks := hooks(func(p *config.Problem) {
		l.options.Log.Warn("questionable configuration", "warning", p.Error())
		warnings = append(warnings, p.Error())
	})
	if l.starting.Swap(false) {
		checks.WasInUse = configaudit.WasInUse()
	}
	c, err := config.Load(l.options.ConfigPath, checks)
	l.warnings.Store(&warnings)
	if err != nil {
		return enforcer.Settings{}, err
	}
	l.limits.Store(new(ownLimitsOf(c)))
	fixed := settings.KeepFixed(c, l.initial)
	r, err := settings.New(c)
	if err != nil {
		return enforcer.Settings{}, err
	}
	r.Join, r.Fixed, r.Host = l.options.Join, fixed, readHost()
	r.Owner = uint32(os.Geteuid())
	r.InPod = os.Getenv("KUBERNETES_SERVICE_HOST") != ""
	if r.TokenKey, err = rundir.TokenKey(c.Run, settings.TokenKeySize); err != nil {
		return enforcer.Settings{}, err
	}
	services, err := signer.Load(c)
	if err != nil {
		return enforcer.Settings{}, err
	}
	r.Authorities = services.Fingerprints()
	offerTracking := checkTracking
	if l.tracking != nil {
		offerTracking = l.tracking.offer
	}
	untracked, err := offerOrUntrack(c, offerTracking)
	if err != nil {
		return enforcer.Settings{}, err
	}
	if untracked != "" {
		l.options.Log.Warn("processes are not tracked", "warning", untracked)
		l.warnings.Store(new(append(warnings, untracked)))
	}
	content, err := json.Marshal(r)
	if err == nil && l.keys != nil {
		err = l.keys.offer(services, content)
	}
	return enforcer.Settings{Content: content, Env: proxyEnv(r.HasTokens()), MaxAge: c.Limits.OldProcessAge,
		DrainTimeout: c.Limits.DrainTimeout + drainMargin}, err
}

// configIn returns the configuration in settings that load has made.
func configIn(s *enforcer.Settings) (*config.Config, error) {
	r := settings.Proxy{Config: &config.Config{}}
	err := json.Unmarshal(s.Content, &r)
	return r.Config, err
}

// recordReload applies the limits of the audit trail, and writes the outcome of a reload for curfew reload.
// The enforcer has called load before.
func (l *settingsLoader) recordReload(r enforcer.ReloadResult) {
	l.keys.decide(r.Err == nil)
	record := rundir.ReloadRecord{Began: r.Began, Note: r.Note, Warnings: strings.Join(*l.warnings.Load(), "\n")}
	if r.Err != nil {
		record.Error = r.Err.Error()
	} else {
		c := l.limits.Load()
		l.trail.SetLimits(c.AuditKeep, c.AuditSize)
	}
	if err := record.Write(l.initial.Run); err != nil {
		l.options.Log.Error("couldn't write the reload result: curfew reload won't receive it", "error", err)
	}
}

// LoadConfig reads the configuration for the start of an agent. It passes doubtful settings to warn, which may be nil.
func LoadConfig(path string, warn func(*config.Problem)) (*config.Config, error) {
	checks := hooks(warn)
	checks.WasInUse = configaudit.WasInUse()
	return config.Load(path, checks)
}

func hooks(warn func(*config.Problem)) config.Hooks {
	return config.Hooks{Rules: rulecheck.Rules{}, CheckUser: true, Warn: warn}
}

// proxyEnv returns the environment of the proxy process: the variables that the Go runtime, TLS and HTTP clients read.
func proxyEnv(hasTokens bool) []string {
	env := []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	debug := os.Getenv("GODEBUG")
	if hasTokens {
		debug = strings.TrimPrefix(debug+","+memory.Settings, ",")
	}
	if debug != "" {
		env = append(env, "GODEBUG="+debug)
	}
	for _, name := range []string{"GOGC", "GOMEMLIMIT", "GOTRACEBACK", "TZ",
		"SSL_CERT_FILE", "SSL_CERT_DIR", "HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy",
		"NO_PROXY", "no_proxy", settings.WallOffsetEnv} {
		if v, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+v)
		}
	}
	return env
}

// readHost returns what tells this host from one with a copy of its disk. Only root can read the ID of the hardware.
func readHost() keyhome.Host {
	return keyhome.Host{Hardware: keyhome.HashOf(keyhome.HardwareID), System: keyhome.HashOf(keyhome.SystemID)}
}
