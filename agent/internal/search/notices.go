// SPDX-License-Identifier: Apache-2.0

package search

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/roster"
	"github.com/curfew-proxy/curfew/agent/internal/spelling"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

// formatTime writes a time for a notice. The node does not know the zone of the reader.
func formatTime(t time.Time) string { return t.UTC().Format(time.DateTime + " MST") }

// notices says what the trail of this node lacks in the period of a search.
func (snap *snapshot) notices(q *api.AuditSearch) (list []api.SearchNotice) {
	if snap.index.isOutline {
		return []api.SearchNotice{indexingNotice(snap.node, kindRecords)}
	}

	var held, lost span
	gaps := 0
	for _, f := range snap.index.files {
		if held.first.IsZero() {
			held = f.records
		}
		for _, gap := range f.gaps {
			if gap.overlaps(q) {
				gaps++
				lost.include(gap.first)
				lost.include(gap.last)
			}
		}
	}

	begins := cmp.Or(held.first, snap.taken)
	endsEarlier := !q.Until.IsZero() && !q.Until.After(begins)
	switch {
	case snap.index.hasExpired() && q.Since.Before(begins):
		list = append(list, api.SearchNotice{Kind: api.NoticeBeforeTrail, Node: snap.node,
			Text: fmt.Sprintf("%s no longer has its records from before %s", snap.node, formatTime(begins)),
			Hint: "audit.keep says how long records stay; look in your syslog server or backups"})
	case endsEarlier:
		list = append(list, api.SearchNotice{Kind: api.NoticeBeforeTrail, Node: snap.node,
			Text: fmt.Sprintf("the trail of %s begins after this period, at %s", snap.node, formatTime(begins))})
	}

	if gaps > 0 {
		what := "a gap"
		if gaps > 1 {
			what = fmt.Sprint(gaps, " gaps")
		}
		list = append(list, api.SearchNotice{Kind: api.NoticeGap, Node: snap.node,
			Text: fmt.Sprintf("the trail of %s has %s between %s and %s, so records may be missing",
				snap.node, what, formatTime(lost.first), formatTime(lost.last)),
			Hint: "look for records with the action \"gap\"; if there is none, run `curfew audit verify` on that node"})
	}
	return list
}

func indexingNotice(node string, kind resultKind) api.SearchNotice {
	result := "so it cannot say yet whether the trail has gaps"
	if kind == kindAccesses {
		result = "so its accesses are missing"
	}
	return api.SearchNotice{Kind: api.NoticeIndexing, Node: node, Incomplete: kind == kindAccesses,
		Text: node + " is still indexing its trail, " + result, Hint: "search again in a minute"}
}

func isIndexing(n api.SearchNotice) bool { return n.Kind == api.NoticeIndexing }

func unreadableNotice(node string, why error) api.SearchNotice {
	return api.SearchNotice{Kind: api.NoticeGap, Node: node, Incomplete: true,
		Text: fmt.Sprintf("%s cannot read a file of its trail, so records may be missing: %v", node, why),
		Hint: "search again if the file has just expired; otherwise run `curfew audit verify` on that node"}
}

func isUnreadable(n api.SearchNotice) bool { return n.Kind == api.NoticeGap && n.Incomplete }

func interruptedNotice(node string) api.SearchNotice {
	return api.SearchNotice{Kind: api.NoticeInterrupted, Node: node, Incomplete: true, Hint: "search again",
		Text: node + " has lost track of this search, so its latest results may be missing or doubled"}
}

// noteMissingMembers names the members whose records a search lacks.
func (s *Searcher) noteMissingMembers(status *api.SearchStatus, missing []roster.Member) {
	slices.SortFunc(missing, roster.Compare)
	for _, m := range missing {
		status.Silent = append(status.Silent, m.Name)
		status.Notices = append(status.Notices, api.SearchNotice{Kind: api.NoticeSilent, Node: m.Name, Incomplete: true,
			Text: "no answer from " + s.members.Label(m) + ": its records are missing", Hint: "run `curfew nodes` to see why"})
	}
}

// noteRemovedNodes names the nodes that were removed since the period began, and those that the search names.
func (s *Searcher) noteRemovedNodes(status *api.SearchStatus, q *question) {
	for _, r := range s.members.RemovedSince(time.Time{}) {
		isInPeriod := q.Query.Node == "" && !r.At.Before(q.Query.Since.Truncate(time.Second))
		isNamed := q.Query.Node != "" && strings.EqualFold(q.Query.Node, r.Name)
		if isInPeriod || isNamed {
			status.Notices = append(status.Notices, s.removedNotice(r))
		}
	}
}

func (s *Searcher) removedNotice(removed roster.Removed) api.SearchNotice {
	text := fmt.Sprintf("%s was removed from the cluster at %s, and its records are not searched",
		removed.Name, formatTime(removed.At))

	if len(s.members.Named(removed.Name)) > 0 {
		text += ", unless the present node of that name has kept them"
	}
	return api.SearchNotice{Kind: api.NoticeRemoved, Node: removed.Name, Text: text,
		Hint: "look in audit.dir on that host, or in your syslog server"}
}

// noteUnknownService adds a notice unless a member has a service, or it is among the recorded names. It changes these.
func (s *Searcher) noteUnknownService(status *api.SearchStatus, service string, recorded map[string]bool) {
	for _, info := range s.cfg.Services() {
		recorded[servicename.Plain(info.Name)] = true
	}
	name := servicename.Plain(service)
	if recorded[name] {
		return
	}

	hint := "list the services with: curfew services"
	if near := nearNames(name, recorded); len(near) > 0 {
		hint = "did you mean: " + strings.Join(near, ", ")
	}
	status.Notices = append(status.Notices, api.SearchNotice{Kind: api.NoticeUnknownService, Hint: hint,
		Text: fmt.Sprintf("no node has a service %.128q, and the searched trails have no connection to it", name)})
}

// nearNames returns the names that somebody can have meant, the most similar first.
func nearNames(typed string, names map[string]bool) (near []string) {
	const (
		maxNames    = 5
		maxDistance = 2
		maxLength   = 256 // more than any service has
	)

	if len(typed) > maxLength {
		return nil
	}

	typed = strings.ToLower(typed)
	distance := map[string]int{}
	for name := range names {
		distance[name] = spelling.Distance(typed, name)
		isPart := strings.Contains(name, typed) || strings.Contains(typed, name)
		if name != "" && (distance[name] <= maxDistance || isPart) {
			near = append(near, name)
		}
	}

	slices.SortFunc(near, func(a, b string) int { return cmp.Or(distance[a]-distance[b], strings.Compare(a, b)) })
	return near[:min(len(near), maxNames)]
}
