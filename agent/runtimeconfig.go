// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"bytes"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/access/cuts"
	"github.com/curfew-proxy/curfew/agent/internal/daemon/settings"
	"github.com/curfew-proxy/curfew/internal/ssh/logins"
)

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
