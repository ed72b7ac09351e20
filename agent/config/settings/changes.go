// SPDX-License-Identifier: Apache-2.0

//go:build linux

package settings

import (
	"bytes"
	"reflect"
	"slices"

	"github.com/curfew-proxy/curfew/agent/config"
)

// ChangedKeys returns the top-level keys that differ between two configurations. "files" stands for the content of files that both
// name.
func ChangedKeys(old, now *Proxy) (keys []string) {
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

// NeedRestart returns the keys that are read only at the start and have changed since then.
func NeedRestart(initial, now *Proxy) []string {
	keys := slices.Clone(now.Fixed)
	for _, k := range []struct {
		name     string
		old, now any
	}{
		{"listen", initial.Listen, now.Listen}, {"url", initial.URL, now.URL},
		{"metrics", initial.Metrics, now.Metrics}, {"cluster", readAtStart(initial.Cluster), readAtStart(now.Cluster)},
		{"cluster.secret_file", initial.FirstWord(initial.Cluster.SecretFile), now.FirstWord(now.Cluster.SecretFile)},
		{"limits", limitsAtStart(initial.Limits), limitsAtStart(now.Limits)},
		{"audit.syslog", initial.Audit.Syslog, now.Audit.Syslog}, {"audit.webhook", initial.Audit.Webhook.URL, now.Audit.Webhook.URL},
		{"sessions.max", initial.Sessions.Max, now.Sessions.Max},
		{"sessions.connections", initial.Sessions.Connections, now.Sessions.Connections},
		{"tls (switching between a generated certificate " +
			"and your own)", initial.TLS.Certificate != "" && now.TLS.Certificate == "", false},
		// memory.Settings apply from the start of the process.
		{"providers, machines (tokens that are no longer used stay in memory until then)", initial.HasTokens() || !now.HasTokens(), true},
	} {
		if !reflect.DeepEqual(k.old, k.now) {
			keys = append(keys, k.name)
		}
	}
	return keys
}

// InEffect returns the configuration by which the process works: the keys of NeedRestart have their initial values.
func InEffect(initial, now *Proxy) *config.Config {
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
