// SPDX-License-Identifier: Apache-2.0

package search

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// formatTime writes a time for a notice. The node does not know the zone of the reader.
func formatTime(t time.Time) string { return t.UTC().Format(time.DateTime + " MST") }

// doubts says why the results of a node are not exact.
type doubts struct {
	noRoom   bool // some are summed up, because the trail was short of room
	inSum    bool // the period lies within a sum, so it may lie in a pause
	afterGap bool // a gap has taken the beginning or the end of an access that may overlap the period
}

func (d doubts) notices(node string) (list []api.SearchNotice) {
	switch {
	case d.noRoom:
		list = append(list, api.SearchNotice{Kind: api.NoticeSummed, Node: node,
			Text: "the audit log on " + node +
				" was low on space, so some connections in this period were only recorded in aggregate",
			Hint: "the agent's log lists every connection; for exact records from now on, raise audit.max_size_mb"})
	case d.inSum:
		list = append(list, api.SearchNotice{Kind: api.NoticeSummed, Node: node,
			Text: "the audit log on " + node + " only recorded some connections in aggregate, " +
				"so a listed user may have been disconnected for this whole period",
			Hint: "the agent's log lists every connection"})
	}

	if d.afterGap {
		list = append(list, api.SearchNotice{Kind: api.NoticeGap, Node: node,
			Text: "an earlier gap in the audit log on " + node +
				" makes it unclear whether a user was connected in this period",
			Hint: "the agent's log lists every connection"})
	}
	return list
}

// namesakeNotices names some of the users whose records a search leaves out, although they have had its name.
func namesakeNotices(q *filter) (list []api.SearchNotice) {
	const most = 3

	subjects := slices.Sorted(maps.Keys(q.namesakes))
	for _, subject := range subjects[:min(len(subjects), most)] {
		list = append(list, api.SearchNotice{Kind: api.NoticeNamesake,
			Text: fmt.Sprintf("another user also had the name %.128q and isn't included", q.Subject),
			Hint: "to find that user, use --subject " + shell.Quote(subject)})
	}
	return list
}

func indexingNotice(node string, kind resultKind) api.SearchNotice {
	result := "so it can't tell yet whether the log has gaps"
	if kind == kindAccesses {
		result = "so its accesses are missing"
	}
	return api.SearchNotice{Kind: api.NoticeIndexing, Node: node, Incomplete: kind == kindAccesses,
		Text: node + " is still indexing its audit log, " + result, Hint: "search again in a minute"}
}

func isIndexing(n api.SearchNotice) bool { return n.Kind == api.NoticeIndexing }

func unreadableNotice(node string, why error) api.SearchNotice {
	return api.SearchNotice{Kind: api.NoticeGap, Node: node, Incomplete: true,
		Text: fmt.Sprintf("%s can't read one of its audit log files, so records may be missing: %v", node, why),
		Hint: "search again in case the file just expired; otherwise, run `curfew audit verify`" + phrase.On + "that node"}
}

func isUnreadable(n api.SearchNotice) bool { return n.Kind == api.NoticeGap && n.Incomplete }

func interruptedNotice(node string) api.SearchNotice {
	return api.SearchNotice{Kind: api.NoticeInterrupted, Node: node, Incomplete: true, Hint: "search again",
		Text: node + " lost track of this search, so its latest results may be missing or duplicated"}
}

// noteMissingMembers names the members whose records a search lacks.
func (s *Searcher) noteMissingMembers(status *api.SearchStatus, q *question, missing []roster.Member) {
	// A search for all records of one host's service needs only that host. Some other host is nearly always off.
	host := q.Query.ServiceNode
	needsOnlyHost := host != "" && q.Query.Action == "" && q.Query.Node == ""

	slices.SortFunc(missing, roster.Compare)
	for _, m := range missing {
		if needsOnlyHost && !strings.EqualFold(m.Name, host) {
			status.Notices = append(status.Notices, api.SearchNotice{Kind: api.NoticeOrdersMissing, Node: m.Name,
				Text: "no response from " + s.members.Label(m) +
					", so kills and other termination requests made on that node are missing",
				Hint: "run `curfew nodes` to see why"})
			continue
		}

		status.Silent = append(status.Silent, m.Name)
		status.Notices = append(status.Notices, api.SearchNotice{Kind: api.NoticeSilent, Node: m.Name, Incomplete: true,
			Text: "no response from " + s.members.Label(m) +
				", so its records are missing", Hint: "run `curfew nodes` to see why"})
	}
}

// noteRemovedNodes names the nodes that were removed since the period began, and those that the search names.
func (s *Searcher) noteRemovedNodes(status *api.SearchStatus, q *question) {
	for _, r := range s.members.RemovedSince(time.Time{}) {
		isInPeriod := q.Query.Node == "" && !r.At.Before(q.Query.Since.Truncate(time.Second))
		isNamed := strings.EqualFold(cmp.Or(q.Query.Node, q.Query.ServiceNode), r.Name)
		if isInPeriod || isNamed {
			status.Notices = append(status.Notices, s.removedNotice(r))
		}
	}
}

func (s *Searcher) removedNotice(removed roster.Removed) api.SearchNotice {
	text := fmt.Sprintf("%s was removed from the cluster at %s, so its records weren't searched",
		removed.Name, formatTime(removed.At))

	if len(s.members.Named(removed.Name)) > 0 {
		text += ", unless the current node with that name kept them"
	}
	return api.SearchNotice{Kind: api.NoticeRemoved, Node: removed.Name, Text: text,
		Hint: "check audit.dir on that host, or your syslog server"}
}
