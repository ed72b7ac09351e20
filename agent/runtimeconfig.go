// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"bytes"
	"io"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/configaudit"
	"github.com/curfew-proxy/curfew/agent/authz/cuts"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
)

// environment is what all features of the proxy process share.
type environment struct {
	version string
	log     *slog.Logger
	started time.Time
	clock   hostclock.Clock
	initial *runtimeConfig                // at the start
	config  atomic.Pointer[runtimeConfig] // now
}

// runtimeConfig is the configuration of the proxy process. Its methods translate it for the parts.
type runtimeConfig struct {
	settings.Proxy
	givenName       string                   // Name before useName: the explicit one, or that of the host
	processPolicies map[string]logins.Policy // by service
	reload          *cuts.Reload             // that has put it into use; nil for the first one
}

func readRuntimeConfig(f io.Reader) (*runtimeConfig, error) {
	s, err := settings.Read(f)
	if err != nil {
		return nil, err
	}
	return &runtimeConfig{Proxy: *s, givenName: s.Name, processPolicies: processPolicies(s.Config)}, nil
}

// words returns the words of a file, such as a list of tokens with one a line.
func (r *runtimeConfig) words(path string) []string {
	return strings.Fields(string(r.FileContents[path]))
}

// firstWord returns the only word of a file, or "".
func (r *runtimeConfig) firstWord(path string) string {
	if list := r.words(path); len(list) > 0 {
		return list[0]
	}
	return ""
}

// changedKeys returns the top-level keys that differ between two configurations. "files" stands for the content of files that both
// name.
func changedKeys(old, now *runtimeConfig) (keys []string) {
	was, is := reflect.ValueOf(*old.Config), reflect.ValueOf(*now.Config)
	for i := range is.NumField() {
		key := is.Type().Field(i).Tag.Get("yaml")
		if key != "" && !reflect.DeepEqual(was.Field(i).Interface(), is.Field(i).Interface()) {
			keys = append(keys, key)
		}
	}
	for service, fingerprint := range now.Authorities {
		if before, had := old.Authorities[service]; had && before != fingerprint {
			return append(keys, "files")
		}
	}
	for path, content := range now.FileContents {
		if before, had := old.FileContents[path]; had && !bytes.Equal(before, content) {
			return append(keys, "files")
		}
	}
	return keys
}

// needRestart returns the keys that are read only at the start and have changed since then.
func needRestart(initial, now *runtimeConfig) []string {
	keys := slices.Clone(now.Fixed)
	for _, k := range []struct {
		name     string
		old, now any
	}{
		{"listen", initial.Listen, now.Listen}, {"url", initial.URL, now.URL},
		{"metrics", initial.Metrics, now.Metrics}, {"cluster", readAtStart(initial.Cluster), readAtStart(now.Cluster)},
		{"cluster.secret_file", initial.firstWord(initial.Cluster.SecretFile), now.firstWord(now.Cluster.SecretFile)},
		{"limits", limitsAtStart(initial.Limits), limitsAtStart(now.Limits)},
		{"audit.syslog", initial.Audit.Syslog, now.Audit.Syslog}, {"audit.webhook", initial.Audit.Webhook.URL, now.Audit.Webhook.URL},
		{"sessions.max", initial.Sessions.Max, now.Sessions.Max},
		{"sessions.connections", initial.Sessions.Connections, now.Sessions.Connections},
		{"tls (between self-made and own)", initial.TLS.Certificate != "" && now.TLS.Certificate == "", false},
		// memory.Settings apply from the start of the process.
		{"providers, machines (tokens that are no longer used stay in memory until then)", initial.HasTokens() || !now.HasTokens(), true},
	} {
		if !reflect.DeepEqual(k.old, k.now) {
			keys = append(keys, k.name)
		}
	}
	return keys
}

// inEffect returns the configuration by which the process works: the keys of needRestart have their initial values.
func inEffect(initial, now *runtimeConfig) *config.Config {
	c := *now.Config
	c.Listen = initial.Listen
	c.URL = initial.URL
	c.Metrics = initial.Metrics
	c.Sessions.Max = initial.Sessions.Max
	c.Sessions.Connections = initial.Sessions.Connections

	if c.Audit.Syslog != initial.Audit.Syslog {
		c.Audit.Syslog = initial.Audit.Syslog
		c.Audit.SyslogCAFile = initial.Audit.SyslogCAFile
	}
	if c.Audit.Webhook.URL != initial.Audit.Webhook.URL {
		c.Audit.Webhook = initial.Audit.Webhook
	}

	c.Cluster = initial.Cluster
	c.Cluster.StrictAfter = now.Cluster.StrictAfter

	c.Limits = initial.Limits
	c.Limits.OldProcessAge = now.Limits.OldProcessAge
	c.Limits.DrainTimeout = now.Limits.DrainTimeout

	if c.TLS.Certificate == "" {
		c.TLS = initial.TLS
	}
	return &c
}

// readAtStart returns the keys of a cluster that are read only at the start.
func readAtStart(c config.Cluster) config.Cluster {
	c.StrictAfter = 0
	c.TokenFile = "" // it has no effect on a member
	return c
}

// limitsAtStart returns the limits that are read only at the start.
func limitsAtStart(l config.Limits) config.Limits {
	l.OldProcessAge, l.DrainTimeout = 0, 0
	return l
}

// emailTrust is session.TableConfig.EmailTrust. A node without the provider knows only the name of its issuer.
func (r *runtimeConfig) emailTrust(issuer string) (vouched, doubted bool) {
	needsVouching := openid.DoubtsEmail(issuer, "")

	var entries, trusting int
	note := func(trusts bool) {
		entries++
		if trusts {
			trusting++
		}
	}
	for i := range r.Providers {
		if p := &r.Providers[i]; p.Issuer == issuer {
			needsVouching = needsVouching || openid.DoubtsEmail(issuer, p.Profile)
			note(p.TrustUnverifiedEmail)
		}
	}
	for i := range r.Machines {
		if m := &r.Machines[i]; m.Issuer == issuer {
			note(m.TrustUnverifiedEmail)
		}
	}

	isTrusted := entries > 0 && trusting == entries // the session may have come through any of them
	return needsVouching && isTrusted, needsVouching && !isTrusted
}

// This file decides which services stop when this node has no majority. Package cluster counts the nodes.

// strictServices returns the keys of the services with "partition: strict".
func (r *runtimeConfig) strictServices() []string { return r.keysWithPartition(config.PartitionStrict) }

// strictByDefault returns the keys of the services that are strict in a cluster of three or more. It takes the cluster
// section that is in effect, because start_alone and serve_removed both ask this node to serve without the others.
func (r *runtimeConfig) strictByDefault(inEffect config.Cluster) []string {
	if inEffect.StartAlone || inEffect.ServeRemoved {
		return nil
	}
	return r.keysWithPartition("")
}

// onlyStrict reports whether all services are strict in a cluster of three or more.
func (r *runtimeConfig) onlyStrict(inEffect config.Cluster) bool {
	strict := len(r.strictServices()) + len(r.strictByDefault(inEffect))
	return strict > 0 && strict == len(r.Services)
}

func (r *runtimeConfig) keysWithPartition(value string) (keys []string) {
	for i := range r.Services {
		if s := &r.Services[i]; s.Partition == value {
			keys = append(keys, s.Key())
		}
	}
	return keys
}

// wouldSuspend reports whether a configuration has services that this node can't serve now, for lack of a majority.
func (p *proxyProcess) wouldSuspend(next *runtimeConfig) bool {
	if p.cluster == nil {
		return false
	}

	hasStrict := len(next.strictServices()) > 0
	hasStrictDefault := p.cluster.IsStrictByDefault() && len(next.strictByDefault(p.initial.Cluster)) > 0
	return (hasStrict || hasStrictDefault) && !p.cluster.Nodes().Majority
}

// WasInUse returns a config.Hooks.WasInUse, with which a check accepts the same rules as the start of an agent.
func WasInUse() func(state string, part *config.Config) bool { return configaudit.WasInUse() }

// loopholeProblems reports the unsafe rules that the agent started with. A reload that succeeds has none.
func (p *proxyProcess) loopholeProblems() (list []api.Problem) {
	for _, text := range p.config.Load().Loopholes {
		list = append(list, api.Problem{About: api.AboutConfiguration, Text: text,
			Hint: "`curfew config check` shows a safe rule; fix the file, then run: curfew reload"})
	}
	return list
}
