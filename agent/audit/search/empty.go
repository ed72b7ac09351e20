// SPDX-License-Identifier: Apache-2.0

package search

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// coverage says what a node could have found.
type coverage struct {
	// Services has the names in the node's trail that are equal or similar to the service of the query.
	Services []string `json:"services,omitempty"`
	// KnowsNames says that the node knows a user for each name in the query.
	KnowsNames bool      `json:"knows_names,omitempty"`
	Begins     time.Time `json:"begins,omitzero"` // the time of the node's oldest record

	node string // its name; the asking node fills it in
}

func (snap *snapshot) coverage(q *filter) coverage {
	c := coverage{KnowsNames: q.knowsNames(), Begins: snap.begins()}
	if q.Service != "" {
		c.Services = nearNames(q.Service, snap.index.services)
	}
	return c
}

// actionsWithoutService are those whose records no search for a service finds.
var actionsWithoutService = []string{api.AuditSignIn, api.AuditUnlock, api.AuditCluster, api.AuditGap, api.AuditDrill}

// explainEmpty adds notices if a search without results does not mean that nobody was there.
func (s *Searcher) explainEmpty(status *api.SearchStatus, q *filter, nodes []coverage) {
	if q.ServiceNode != "" { // the other nodes were asked only for their orders
		nodes = slices.DeleteFunc(nodes, func(c coverage) bool { return !strings.EqualFold(c.node, q.ServiceNode) })
	}
	if len(nodes) == 0 || slices.ContainsFunc(status.Notices, isIndexing) { // other notices say why
		return
	}

	if q.Service != "" && slices.Contains(actionsWithoutService, q.Action) {
		status.Notices = append(status.Notices, api.SearchNotice{Kind: api.NoticeNoService,
			Text: fmt.Sprintf("records with the %s action don't "+
				"have a service", q.Action), Hint: "search without the service"})
		return
	}

	if q.Service != "" && s.noteUnknownService(status, q, nodes) {
		return
	}

	if !q.knowsNames() && !slices.ContainsFunc(nodes, func(c coverage) bool { return c.KnowsNames }) {
		status.Notices = append(status.Notices, api.SearchNotice{Kind: api.NoticeUnknownPerson,
			Text: fmt.Sprintf("the searched nodes have no record of user %.128q", cmp.Or(q.Subject, q.Person)),
			Hint: "use the username, email address, or subject that the provider reports"})
		return
	}

	isSaid := slices.ContainsFunc(status.Notices, func(n api.SearchNotice) bool { return n.Kind == api.NoticeBeforeTrail })
	if first := oldestTrail(nodes, q.Service); q.Since.Before(first.Begins) && !isSaid {
		status.Notices = append(status.Notices, api.SearchNotice{Kind: api.NoticeBeforeTrail, Node: first.node,
			Text: "the audit log starts at " + formatTime(first.Begins) + " and has no earlier records"})
	}
}

// oldestTrail returns the node whose trail begins first, or one that does not say when. If some of the trails have
// connections to a service, only those count.
func oldestTrail(nodes []coverage, service string) coverage {
	lacksService := func(c coverage) bool { return !slices.Contains(c.Services, service) }
	if serving := slices.DeleteFunc(slices.Clone(nodes), lacksService); len(serving) > 0 {
		nodes = serving
	}
	return slices.MinFunc(nodes, func(a, b coverage) int {
		return cmp.Or(a.Begins.Compare(b.Begins), strings.Compare(a.node, b.node))
	})
}

// noteUnknownService adds a notice unless a searched node has the service of a search, or a record of it.
func (s *Searcher) noteUnknownService(status *api.SearchStatus, q *filter, nodes []coverage) (isUnknown bool) {
	host := cmp.Or(q.ServiceNode, q.Node)
	isSearched := func(node string) bool { return host == "" || strings.EqualFold(node, host) }

	known := map[string]bool{}
	for _, c := range nodes {
		for _, name := range c.Services {
			known[name] = true
		}
	}

	for _, info := range s.cfg.Node.Services() {
		if len(info.Nodes) == 0 || slices.ContainsFunc(info.Nodes, isSearched) {
			known[info.Name] = true
			known[servicename.Plain(info.Name)] = true
		}
	}
	if known[q.Service] {
		return false
	}

	notice := api.SearchNotice{Kind: api.NoticeUnknownService, Hint: "list the services with: curfew services",
		Text: fmt.Sprintf("no node has a service named %.128q, and the searched audit logs have no "+
			"connections to it", q.Service)}
	if host != "" {
		notice.Text = fmt.Sprintf("%s has no service named %.128q, and its audit log has no "+
			"connections to it", host, q.Service)
	}
	if near := nearNames(q.Service, known); len(near) > 0 {
		notice.Hint = "did you mean: " + strings.Join(near, ", ")
	}
	status.Notices = append(status.Notices, notice)
	return true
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
		distance[name] = listing.Distance(typed, name)
		isPart := strings.Contains(name, typed) || strings.Contains(typed, name)
		if name != "" && (distance[name] <= maxDistance || isPart) {
			near = append(near, name)
		}
	}

	slices.SortFunc(near, func(a, b string) int { return cmp.Or(distance[a]-distance[b], strings.Compare(a, b)) })
	return near[:min(len(near), maxNames)]
}
