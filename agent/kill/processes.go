// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// What people have started through SSH is known only to the node that carried it, as statements are. The same
// question asks for both.

// maxPreviewed limits the sessions that the question of a dry run names.
const maxPreviewed = 500

// processesFor answers a question about the processes of this node.
func (x *Executor) processesFor(ctx context.Context, q question, began session.Instant) logins.Report {
	if !q.isAboutPeople() {
		return logins.Report{}
	}

	means := x.loginsOf(q)
	switch {
	case q.ListProcesses && q.OnlyRevoked:
		return x.Logins.Revoked(ctx, means, api.MaxProcesses)
	case q.ListProcesses:
		return x.Logins.Running(ctx, means, api.MaxProcesses)
	case q.Request.DryRun:
		return x.Logins.Preview(ctx, x.wouldEnd(q, means), q.Request.SpareProcesses)
	}

	patience := cmp.Or(q.Request.Timeout.Duration(), reaper.Patience)
	return x.Logins.Conclude(ctx, logins.Order{End: q.End, Began: began, Means: means, Patience: patience})
}

// loginsOf returns the filter of a question. It is narrower than that for statements, because it ends people's work.
func (x *Executor) loginsOf(q question) logins.Filter {
	req := q.Request

	// These selectors are about the connections of live sessions. So they mean only the people whose sessions they end.
	if !q.ListProcesses && (req.Where != "" || req.Service != "" || req.Node != "") {
		req = api.KillRequest{}
	}
	if q.Request.Selectors() != (api.KillRequest{Session: q.Request.Session}) { // another selector can rule the session out
		q.ByID = nil
	}

	selects := x.ofPeople(q, req)
	if q.ListProcesses {
		selects = x.selectsStatement(req)
	}
	return func(s *session.Session, service string) bool {
		return selects(s, api.RunningStatement{Service: service})
	}
}

// wouldEnd narrows the filter of a dry run: the processes of a live session end only if that session does.
func (x *Executor) wouldEnd(q question, means logins.Filter) logins.Filter {
	var matched map[session.ID]bool
	return func(s *session.Session, service string) bool {
		if s.Ended != nil {
			return means(s, service)
		}

		if matched == nil {
			matched = map[session.ID]bool{}
			here, _ := x.Match(q.Request) // the node that takes the order reports an error
			for _, id := range slices.Concat(here, q.Matched) {
				matched[id] = true
			}
		}
		return matched[s.ID]
	}
}

func validProcesses(r logins.Report) bool {
	return min(r.Ended, r.Left, r.Lost, r.Shared, r.Spared, r.GoOn) >= 0 && len(r.List) <= api.MaxProcesses &&
		len(r.Silent) <= api.MaxListed
}

// laterProcesses returns the second answer of a node to one order. That lists again what the order has ended, unless the
// node has failed meanwhile.
func laterProcesses(first, second logins.Report) logins.Report {
	second.Ended = max(first.Ended, second.Ended)
	second.Shared = max(first.Shared, second.Shared)
	if len(second.List) == 0 && first.Left == 0 {
		second.List = first.List
	}
	return second
}

// addProcesses adds the processes of all nodes to the result.
func (r *run) addProcesses(all answers) {
	res := &r.result
	if r.Kind == Removal {
		r.addLostLedger()
	}
	if r.Kind == Removal || r.Kind == Revocation || r.Params.Connection != 0 {
		return
	}

	for _, a := range all.sorted() {
		found := a.Processes
		res.ProcessList = appendProcesses(res.ProcessList, a.from.Name, found.List, api.MaxListed)
		addSurvivors(&res.Survivors, a.from.Name, found.Survivors)
		if a.from.ID == r.self.ID || res.DryRun {
			res.Processes = res.Processes.Plus(found.ProcessCounts)
		}
	}

	tracking := r.Agent.Catalog().Processes()
	used := r.mayHaveUsed(tracking, all)
	res.Kubernetes = used.Kubernetes
	if r.Params.SpareProcesses { // then it is no news that processes may go on
		tracking = roster.Tracking{}
	} else {
		res.Untracked = withUntrackedLogins(used.Untracked, slices.Concat(tracking.OnConnectors, tracking.Untracked), all)
	}

	isUnseen := func(n api.KilledNode) bool {
		return n.State == api.KillPassed && hasMember(tracking.Nodes, roster.ID(n.ID))
	}

	// A kill that has found nothing lists no node that it has passed over.
	if len(tracking.Nodes) > 0 && (r.Kind == Kill || r.Kind == Webhook) {
		for _, n := range r.Members.AllNodes(slices.Clone(res.Nodes)) {
			isListed := slices.ContainsFunc(res.Nodes, func(listed api.KilledNode) bool { return listed.ID == n.ID })
			switch {
			case !isUnseen(n):
			case res.DryRun:
				res.Processes.Unseen = true
			case !isListed:
				res.Nodes = append(res.Nodes, n)
			}
		}
	}

	for i, n := range res.Nodes {
		res.Nodes[i].Processes = all[roster.ID(n.ID)].Processes.ProcessCounts
		res.Nodes[i].Processes.Unseen = isUnseen(n)
	}
}

// withUntrackedLogins adds those services to a list through which a node remembers an untracked login of the users.
func withUntrackedLogins(untracked, services []string, all answers) []string {
	for _, name := range services {
		if name == servicename.Plain(name) && slices.Contains(services, servicename.KeyForConnectors(name)) {
			continue // that's a node's own service
		}
		for _, a := range all {
			if slices.Contains(a.Processes.Untracked, servicename.KeyForConnectors(name)) {
				untracked = append(untracked, name)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(untracked)))
}

// addLostLedger warns if the order has removed a node. Only that node knew whose logins it carried to connectors.
func (r *run) addLostLedger() {
	isMeant := func(node roster.Removed) bool { return strings.EqualFold(node.Name, r.Connector) }
	if len(r.Agent.Catalog().Processes().OnConnectors) == 0 ||
		!slices.ContainsFunc(r.Fanout.Members.RemovedSince(time.Time{}), isMeant) {
		return
	}

	res := &r.result
	res.Processes.UnseenOn = "connectors' hosts, where kills no longer reach the jobs that users started through " +
		r.Connector
	if i := indexOf(res.Nodes, r.self); i >= 0 {
		res.Nodes[i].Processes = res.Processes
	}
}

func hasMember(list []roster.Member, id roster.ID) bool {
	return slices.ContainsFunc(list, func(m roster.Member) bool { return m.ID == id })
}

func appendProcesses(list []api.Process, node string, more []api.Process, limit int) []api.Process {
	for _, p := range more {
		p.Node = node
		list = append(list, p)
	}
	return logins.First(list, limit)
}

// addSurvivors adds those of one node.
func addSurvivors(all *api.Survivors, node string, more api.Survivors) {
	all.Spared = appendProcesses(all.Spared, node, more.Spared, api.MaxListed)
	for _, revoked := range more.Revoked {
		revoked.Node = node
		all.Revoked = append(all.Revoked, revoked)
	}
	for _, unmarked := range more.Unmarked {
		unmarked.Node = node
		all.Unmarked = append(all.Unmarked, unmarked)
	}

	*all = logins.FirstSurvivors(*all)
}

// Processes lists what people have running on all nodes.
func (x *Executor) Processes(ctx context.Context, query api.ProcessQuery) (api.ProcessList, error) {
	tracking := x.Agent.Catalog().Processes()
	list := api.ProcessList{Processes: []api.Process{}, Tracked: tracking.Tracked, Untracked: tracking.Untracked}

	members := slices.DeleteFunc(x.Fanout.Members.Named(query.Node), func(m roster.Member) bool {
		return !hasMember(tracking.Nodes, m.ID)
	})
	req := api.KillRequest{DryRun: true, Subject: query.Subject, Service: query.Service}
	req.All = req.Empty()
	q := question{Request: req, OnlyReport: true, ListProcesses: true, OnlyRevoked: query.Revoked}

	var survivors api.Survivors
	for r := range x.ask(ctx, members, q) {
		found := r.Answer.Processes
		if r.Err != nil || found.Error != "" && len(found.Silent) == 0 { // processes outlive a stopped agent
			list.Silent = append(list.Silent, r.Name)
		}
		list.Silent = append(list.Silent, found.Silent...)
		list.Total += found.Ended
		list.Lost += found.Lost
		list.Processes = appendProcesses(list.Processes, r.Name, found.List, api.MaxProcesses)
		addSurvivors(&survivors, r.Name, found.Survivors)
	}
	list.Revoked = survivors.Revoked

	for i := range list.Processes {
		list.Processes[i].Outcome = ""
	}
	list.Silent = slices.Compact(slices.Sorted(slices.Values(list.Silent)))
	return list, nil
}
