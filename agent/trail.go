// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/audit/forward"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/agent/session"
)

// setUpAudit makes the parts of the proxy process that record what happens.
func (p *proxyProcess) setUpAudit() (err error) {
	receivers := p.initial.auditReceivers(p.log)
	if p.old != nil {
		receivers.Trail = "" // only to check them: the old process still has their positions in the trail
	}
	if p.forward, err = forward.New(receivers); err != nil {
		return err
	}
	p.audit = audit.New(audit.Config{Node: p.initial.Name, Trail: p.trail, Log: p.log,
		Metrics: p.metrics, Publish: p.events.Publish, UserOf: p.userOf, UserNamed: p.userNamed,
		Resolve: func(who session.Match) (_, _ []session.Identity) { return p.table.Resolve(who) }})
	p.trail.AtEnd(p.audit.Flush)
	p.trail.AfterEnd(p.audit.Stopped)
	p.trail.ShareOut(p.initial.Audit.Dir, func() (time.Duration, int64) {
		c := p.config.Load().Audit
		return c.Keep, int64(c.MaxSize) << 20
	})
	return nil
}

// userOf returns the user of a session that has ended a moment ago.
func (p *sessionParts) userOf(id session.ID) session.Identity {
	s, _ := p.table.ByID(id) // the error says that it has ended
	return s.Identity
}

// userNamed returns the user whom a name means, if that is one user.
func (p *sessionParts) userNamed(name string) (user session.Identity) {
	if people, _ := p.table.Resolve(session.Match{Name: name}); len(people) == 1 {
		user = people[0]
	}
	return user
}

func (p *proxyProcess) setUpSearch() {
	p.auditSearch = auditSearch{p.initial.Audit.Dir, p.audit, p.cluster}
}

// answerSearches lets other nodes search the trail of this one.
func (p *proxyProcess) answerSearches(c *cluster.Config) {
	c.Audit = p.auditSearch.answer
}

// offerSearch lets operators search the trails.
func (p *proxyProcess) offerSearch(c *control.Config) {
	c.Audit = p.auditSearch.everywhere
}

// auditSearch answers queries for audit records, from the trails of all nodes.
type auditSearch struct {
	dir     string
	audit   *audit.Recorder
	cluster *cluster.Node // nil: this node is in no cluster
}

// here searches the trail of this node, and the sums of repeated records that are not written yet.
func (s *auditSearch) here(ctx context.Context, q api.AuditQuery) (res api.AuditResult, err error) {
	if res.Records, res.More, err = trail.Search(ctx, s.dir, q); err != nil {
		return res, err
	}
	res.Records = append(res.Records, s.audit.Pending(&q)...)
	return newest(res, q.Limit), nil
}

// newest sorts the records of a result by their time, and leaves out the oldest ones beyond a limit.
func newest(res api.AuditResult, limit int) api.AuditResult {
	slices.SortStableFunc(res.Records, func(a, b api.AuditRecord) int { return a.Time.Compare(b.Time) })
	if extra := len(res.Records) - limit; extra > 0 {
		res.Records, res.More = res.Records[extra:], true
	}
	return res
}

// everywhere implements control.Config.Audit. It also asks the other nodes.
func (s *auditSearch) everywhere(ctx context.Context, q api.AuditQuery) (res api.AuditResult, err error) {
	if res, err = s.here(ctx, q); err != nil {
		return res, err
	}
	query, err := json.Marshal(q)
	if err != nil {
		return res, err
	}
	replies, silent := s.cluster.Audit(query)
	res.Silent = silent
	res.KeepNode(q.Node)
	for _, reply := range replies {
		var other api.AuditResult
		if err := json.Unmarshal(reply, &other); err != nil {
			return res, fmt.Errorf("audit records of another node: %w", err)
		}
		other.KeepNode(q.Node)
		res.Records, res.More = append(res.Records, other.Records...), res.More || other.More && len(other.Records) > 0
	}
	return newest(res, q.Limit), nil
}

// answer answers the query of another node. It leaves out the oldest records if there are too many.
func (s *auditSearch) answer(ctx context.Context, query []byte) ([]byte, error) {
	var q api.AuditQuery
	if err := json.Unmarshal(query, &q); err != nil {
		return nil, fmt.Errorf("query for audit records: %w", err)
	}
	q.Limit = min(max(q.Limit, 1), api.MaxAuditRecords)
	res, err := s.here(ctx, q)
	if err != nil {
		return nil, err
	}
	for {
		answer, err := json.Marshal(res)
		if err != nil || len(answer) <= replication.MaxAnswer {
			return answer, err
		}
		res.Records, res.More = res.Records[len(res.Records)/4+1:], true
	}
}
