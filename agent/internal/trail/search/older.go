// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/members/fanout"
	"github.com/curfew-proxy/curfew/agent/internal/members/roster"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// askForNewest is the question that all releases have.
var askForNewest = fanout.Question[api.AuditQuery, api.AuditResult]{Kind: fanout.KindAudit, Shorten: dropOldest}

func dropOldest(found *api.AuditResult) bool {
	if len(found.Records) <= 1 {
		return false
	}

	slices.Reverse(found.Records)
	listing.DropQuarter(&found.Records)
	slices.Reverse(found.Records)
	found.More = true
	return true
}

// answerNewest answers a node of an earlier release.
func (s *Searcher) answerNewest(ctx context.Context, _ roster.ID, query api.AuditQuery) (api.AuditResult, error) {
	q := question{Kind: kindRecords, Query: api.AuditSearch{AuditQuery: query}}
	a, err := answerHere(ctx, s, &q, recordFinder, s.answerSize)
	if i := slices.IndexFunc(a.Notices, isUnreadable); i >= 0 { // the result has no field for it
		err = errors.New(a.Notices[i].Text)
	}
	return api.AuditResult{Records: oldestFirst(a.Results), More: a.More}, err
}

// olderNode is a member of an earlier release. It knows no end of a period and no pages, and sends only its newest
// records. So the node that leads a search gets these once, and keeps them as the snapshot of that member.
type olderNode struct {
	*snapshot
	member      roster.Member
	cut         time.Time // it has left out records up to this time; zero: none
	interrupted bool      // the snapshot was not taken for the first page
}

// olderNodes returns those of some members that have answered all queries, now or for an earlier page.
func (s *Searcher) olderNodes(ctx context.Context, q *question, members []roster.Member,
	queries []api.AuditQuery) map[roster.ID]olderNode {
	if len(members) == 0 {
		return nil
	}

	kept, _ := s.older.get(q.Search)
	nodes := map[roster.ID]olderNode{}
	fetched := map[roster.ID]olderNode{}
	for _, m := range members {
		if node, isKept := kept[m.ID]; isKept {
			nodes[m.ID] = node
		} else {
			fetched[m.ID] = olderNode{member: m, snapshot: &snapshot{node: m.Name, taken: time.Now(), index: &index{}},
				interrupted: !q.isFirstPage()}
		}
	}

	for _, query := range queries {
		s.fetch(ctx, query, fetched)
	}
	for _, node := range fetched {
		sortByTime(node.unwritten)
	}

	maps.Copy(nodes, fetched)
	s.older.put(q.Search, nodes)
	return nodes
}

// fetch adds the newest records of a query to each of some nodes. It deletes the nodes that do not answer.
func (s *Searcher) fetch(ctx context.Context, query api.AuditQuery, nodes map[roster.ID]olderNode) {
	query.Limit = api.MaxAuditRecords

	var members []roster.Member
	for _, node := range nodes {
		members = append(members, node.member)
	}

	for r := range askForNewest.Ask(ctx, s.cfg.Fanout, members, query) {
		if r.Err != nil {
			delete(nodes, r.ID)
			continue
		}

		node := nodes[r.ID]
		node.unwritten = append(node.unwritten, r.Answer.Records...)
		if cut := cutOf(r.Answer); cut.After(node.cut) {
			node.cut = cut
		}
		nodes[r.ID] = node
	}
}

// cutOf returns the time up to which records can be missing in a result, or zero.
func cutOf(found api.AuditResult) time.Time {
	if !found.More {
		return time.Time{}
	}

	for _, r := range found.Records {
		if r.Repeats.Since.IsZero() { // a sum is older than the records around it in the file
			return r.Time
		}
	}
	return time.Now()
}

// notices says what the node has not told. If the page has more, it reaches back only to oldest.
func (n olderNode) notices(q *question, more bool, oldest time.Time) (list []api.SearchNotice) {
	name := n.member.Name
	unknown := "whether its trail has gaps, or reaches back far enough"
	if q.Kind == kindAccesses {
		unknown = "which connections are still open, or whether its trail is complete"
	}
	notice := api.SearchNotice{Kind: api.NoticeOutdated, Node: name,
		Text: fmt.Sprintf("%s runs an earlier release, which does not say %s", name, unknown),
		Hint: "upgrade that node"}
	list = append(list, notice)

	// An access of any time can have records before the cut.
	isBeforePage := q.Kind == kindRecords && more && oldest.After(n.cut)
	if !n.cut.IsZero() && !isBeforePage {
		notice.Text = fmt.Sprintf("%s runs an earlier release, which sends only its newest records: "+
			"those before %s are missing", name, formatTime(n.cut))
		notice.Hint = "upgrade that node, or search for one --subject or --service"
		notice.Incomplete = true
		list = append(list, notice)
	}

	if n.interrupted {
		list = append(list, interruptedNotice(name))
	}
	return list
}
