// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/forward"
	"github.com/curfew-proxy/curfew/agent/audit/metrics"
	"github.com/curfew-proxy/curfew/agent/audit/search"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/control/server"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/internal/session"
)

// eventsKept is how many past events a new follower of "curfew events" gets.
const eventsKept = 4096

// setUpAudit makes the parts of the proxy process that record what happens.
func (p *proxyProcess) setUpAudit() (err error) {
	p.events = server.NewEvents(eventsKept)
	p.metrics = metrics.New(p.version)

	receivers := auditReceivers(p.initial, p.log)
	if p.old != nil {
		receivers.Trail = "" // only to check them: the old process still has their positions in the trail
	}
	if p.forward, err = forward.New(receivers); err != nil {
		return err
	}
	p.audit = audit.New(audit.Config{Node: p.initial.Name, Trail: p.trail, Log: p.log,
		Metrics: p.metrics, Publish: p.events.Publish})
	p.trail.AtEnd(p.audit.Flush)
	p.trail.AfterEnd(func() {
		// A privileged process that is dying can still accept records, because its sockets close one after the other.
		if !errors.Is(context.Cause(p.tasks.ctx), enforcer.ErrEnforcerGone) {
			p.audit.Stopped()
		}
	})
	p.trail.ShareOut(p.initial.Audit.Dir, func() (time.Duration, int64) {
		c := p.config.Load().Audit
		return c.Keep, int64(c.MaxSize) << 20
	})

	if p.old == nil && p.trailMark().IsAhead() {
		const what = "the audit log was restored from a backup or removed, so later records are missing"
		p.log.Warn(what, "dir", p.initial.Audit.Dir, "hint", "see docs/guides/recovery.md")
		p.audit.ConfigurationChanged(api.Caller{Name: session.ByRestore}, what)
	}
	return nil
}

// prepareReceivers applies the tokens and authorities of the audit log's receivers. Their addresses need an upgrade.
func (p *proxyProcess) prepareReceivers(c *settings.Proxy) (use func(), err error) {
	return p.forward.Prepare(auditReceivers(c, p.log))
}

func (p *proxyProcess) trailMark() trail.Mark {
	return trail.Mark{Path: filepath.Join(p.initial.State, "audit.mark"), Dir: p.initial.Audit.Dir}
}

func (p *proxyProcess) setUpSearch() {
	view := &server.TableView{Table: p.table, Clock: p.clock}
	p.auditSearch = search.New(search.Config{Fanout: p.fanout, Dir: p.initial.Audit.Dir, Node: searchedNode{p, view}})
}

// searchedNode implements search.Node.
type searchedNode struct {
	p    *proxyProcess
	view *server.TableView
}

func (n searchedNode) Pending(q *api.AuditQuery) []api.AuditRecord { return n.p.audit.Pending(q) }
func (n searchedNode) HasUnrecordedGap() bool                      { return n.p.trail.HasUnrecordedGap() }
func (n searchedNode) Connections() []api.ConnectionInfo           { return n.view.Connections() }
func (n searchedNode) Services() []api.ServiceInfo                 { return n.p.fleet.Services() }
func (n searchedNode) Resolve(who session.Match) (_, _ []session.Identity) {
	return n.p.table.Resolve(who)
}

// metricsSource implements metrics.Source.
type metricsSource struct{ p *proxyProcess }

func (m metricsSource) Sessions() int                    { return m.p.table.Count() }
func (m metricsSource) State() (bool, map[string]uint64) { return m.p.health.State() }
func (m metricsSource) Unrevocable() map[string]uint64   { return m.p.revalidation.Unrevocable() }
func (m metricsSource) Drill() *api.LastDrill            { return m.p.fleet.Get().LastDrill() }

func (m metricsSource) Statements() int {
	count, _ := m.p.terminator.Statements.Summary()
	return count
}

// Gate returns the counters of the gate, as the privileged process has reported them last.
func (m metricsSource) Gate() map[string]uint64 {
	stats := m.p.enforcer.Stats()
	if m.p.kernel == nil || stats == nil {
		return nil
	}
	g := stats.Gate
	return map[string]uint64{
		"no_socket": g.NoSocket, "untagged": g.Untagged, "reset": g.Resets, "goodbye": g.Goodbyes, "no_session": g.NoSession,
		"session_over": g.SessionOver, "connection_over": g.ConnectionOver, "unparsed": g.Unparsed,
	}
}

// Enforcer returns the counters of the privileged process.
func (m metricsSource) Enforcer() (sweeps, swept, missed uint64) {
	if s := m.p.enforcer.Stats(); s != nil {
		return s.Sweeps, s.Swept, s.Missed
	}
	return 0, 0, 0
}

// maxAwaySeries limits the series of curfew_connector_away_seconds.
const maxAwaySeries = 100

func (m metricsSource) Connectors() map[string]uint64 {
	counts := map[string]uint64{"connected": 0, "away": 0}
	for _, c := range m.p.fleet.Connectors() {
		if c.AwaySince.IsZero() {
			counts["connected"]++
		} else {
			counts["away"]++
		}
	}
	return counts
}

// AwayConnectors prefers those that have left last.
func (m metricsSource) AwayConnectors() map[string]uint64 {
	away := m.p.fleet.Get().AwayConnectors()
	latest := slices.SortedFunc(maps.Keys(away), func(a, b string) int {
		return cmp.Or(away[b].Compare(away[a]), cmp.Compare(a, b))
	})

	seconds := map[string]uint64{}
	for _, name := range latest[:min(len(latest), maxAwaySeries)] {
		since := cmp.Or(away[name], m.p.clock.Wall())
		seconds[name] = uint64(max(0, m.p.clock.Wall().Sub(since).Seconds()))
	}
	return seconds
}
