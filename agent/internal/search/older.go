// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// olderNode is a member of an earlier release. It knows no end of a period and no pages, and sends only its newest
// records. So the node that leads a search gets these once, and keeps them as the snapshot of that member.
type olderNode struct {
	*snapshot
	cut         time.Time // it has left out records up to this time; zero: none
	interrupted bool      // the snapshot was not taken for the first page
}

// olderNodes returns those of the named members that have answered all queries, now or for an earlier page.
func (s *Searcher) olderNodes(ctx context.Context, q *question, names []string,
	queries []api.AuditQuery) map[string]olderNode {
	if len(names) == 0 {
		return nil
	}

	kept, _ := s.older.get(q.Search)
	nodes := map[string]olderNode{}
	fetched := map[string]olderNode{}
	for _, name := range names {
		if node, isKept := kept[name]; isKept {
			nodes[name] = node
		} else {
			fetched[name] = olderNode{snapshot: &snapshot{node: name, taken: time.Now(), index: &index{}},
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
func (s *Searcher) fetch(ctx context.Context, query api.AuditQuery, nodes map[string]olderNode) {
	query.Limit = api.MaxAuditRecords
	text, _ := json.Marshal(query) // the question had the same fields

	names := slices.Collect(maps.Keys(nodes))
	isAsked := func(name string) bool { return slices.Contains(names, name) }
	answered := map[string]bool{}
	s.cfg.AskNewest(ctx, text, isAsked, func(name string, text []byte) error {
		var found api.AuditResult
		if err := json.Unmarshal(text, &found); err != nil {
			return err
		}

		node := nodes[name]
		node.unwritten = append(node.unwritten, found.Records...)
		if cut := cutOf(found); cut.After(node.cut) {
			node.cut = cut
		}
		nodes[name] = node
		answered[name] = true
		return nil
	})

	maps.DeleteFunc(nodes, func(name string, _ olderNode) bool { return !answered[name] })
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
func (n olderNode) notices(name string, q *question, more bool, oldest time.Time) (list []api.SearchNotice) {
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
