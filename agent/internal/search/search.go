// SPDX-License-Identifier: Apache-2.0

// Package search answers questions about the audit trails of all nodes. It changes no trail.
package search

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/replication"
)

// Config of a Searcher.
type Config struct {
	Dir     string
	Pending func(*api.AuditQuery) []api.AuditRecord
	Ask     func(query []byte) (results [][]byte, silent []string)
}

// Searcher searches the trails. It is safe for concurrent use.
type Searcher struct{ cfg Config }

// New returns a Searcher.
func New(cfg Config) *Searcher { return &Searcher{cfg} }

// here searches the trail of this node, and the sums of repeated records that are not written yet.
func (s *Searcher) here(ctx context.Context, q api.AuditQuery) (res api.AuditResult, err error) {
	if res.Records, res.More, err = trail.Search(ctx, s.cfg.Dir, q); err != nil {
		return res, err
	}
	res.Records = append(res.Records, s.cfg.Pending(&q)...)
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

// Newest implements control.Config.Audit. It also asks the other nodes.
func (s *Searcher) Newest(ctx context.Context, q api.AuditQuery) (res api.AuditResult, err error) {
	if res, err = s.here(ctx, q); err != nil {
		return res, err
	}
	query, err := json.Marshal(q)
	if err != nil {
		return res, err
	}
	replies, silent := s.cfg.Ask(query)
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

// AnswerNewest answers the query of another node. It leaves out the oldest records if there are too many.
func (s *Searcher) AnswerNewest(ctx context.Context, query []byte) ([]byte, error) {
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
