// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
)

// statementsAnswer is the part of an answer that is about the statements on its node.
type statementsAnswer struct {
	Cancelled int                    `json:"cancelled,omitempty"` // by a new attempt
	MayRun    int                    `json:"may_run,omitempty"`   // all of the people's statements on the node
	Running   []api.RunningStatement `json:"running,omitempty"`
	// NotVisible counts the statements with that outcome, and NotVisibleList has the newest.
	NotVisible     int                    `json:"not_visible,omitempty"`
	NotVisibleList []api.RunningStatement `json:"not_visible_list,omitempty"`
	// Finished counts those that may have committed during the order.
	Finished int `json:"finished,omitempty"`
	// Cancelling says that an attempt to stop some of MayRun is under way.
	Cancelling bool `json:"cancelling,omitempty"`
}

// answer is what one node has done about a question.
type answer struct {
	statementsAnswer

	// Unknown says that the node has lost its knowledge of earlier statements.
	Unknown bool `json:"unknown,omitempty"`
	// Forgotten says that it no longer reports a statement that may be the people's, and has not seen its end.
	Forgotten bool `json:"forgotten,omitempty"`
	// Cut is the result for Revoked or Request.Connection. It is nil if the node does not have that connection.
	Cut *api.KillResult `json:"cut,omitempty"`
	// Requests counts the web requests that have ended for Revoked.
	Requests int `json:"requests,omitempty"`
	// Held has the grants that are still in force for Revoked.
	Held []api.Grant `json:"held,omitempty"`
	// Removed has the statements that removed nodes have left, as far as this node knows them.
	Removed removedAnswers `json:"removed,omitempty"`

	Processes logins.Report `json:"processes,omitzero"`
	// Connections and Used answer ListConnections and UsedBy.
	Connections []api.KilledConnection `json:"connections,omitempty"`
	Used        []string               `json:"used,omitempty"`
	UsedSince   time.Time              `json:"used_since,omitzero"`
	// UsedIsGone says that the node no longer has an SSH or Kubernetes service in Used.
	UsedIsGone bool `json:"used_is_gone,omitempty"`
	// LiftedLock is the question's ReusedLock if the node has an unlock for it.
	LiftedLock string `json:"lifted_lock,omitempty"`

	from   roster.Member
	silent bool
}

func (a *statementsAnswer) add(s api.RunningStatement) {
	a.MayRun += max(s.Count, 1)
	a.Running = newest(append(a.Running, s), maxRunning)
}

func (a *statementsAnswer) addNotVisible(s api.RunningStatement) {
	a.NotVisible += max(s.Count, 1)
	a.NotVisibleList = newest(append(a.NotVisibleList, s), maxRunning)
}

// newest sorts statements by the end of their connections, the latest first, and keeps some. A caller that waits for
// statements only for a time can then tell from a short list whether any is recent.
func newest(list []api.RunningStatement, limit int) []api.RunningStatement {
	slices.SortStableFunc(list, func(a, b api.RunningStatement) int { return b.Since.Compare(a.Since) })
	return list[:min(len(list), limit)]
}

func (a answer) found() bool {
	hasProcesses := a.Processes.ProcessCounts != api.ProcessCounts{}
	return a.Cancelled+a.MayRun+a.NotVisible+len(a.Removed) > 0 || a.Cut != nil || hasProcesses
}

// check checks an answer of another node.
func (a answer) check() error {
	if !a.valid() {
		return errors.New("invalid response")
	}
	return nil
}

func (a answer) valid() bool {
	for _, removed := range a.Removed {
		if len(removed.Removed) > 0 || !removed.valid() {
			return false
		}
	}
	return a.Cancelled >= 0 && a.MayRun >= 0 && len(a.Running) <= maxRunning && len(a.Removed) <= maxRemoved &&
		a.NotVisible >= 0 && a.Finished >= 0 && len(a.NotVisibleList) <= maxRunning && validProcesses(a.Processes)
}

// answers has the answers of the members.
type answers map[roster.ID]answer

// removedAnswers has the answers for removed nodes by name. Namesakes share one, which has the statements of all.
type removedAnswers map[string]answer

func (all answers) sorted() []answer {
	return slices.SortedFunc(maps.Values(all), func(a, b answer) int { return roster.Compare(a.from, b.from) })
}

// indexOf returns the place of a member in a result, or -1.
func indexOf(nodes []api.KilledNode, m roster.Member) int {
	return slices.IndexFunc(nodes, func(n api.KilledNode) bool {
		if m.ID == "" {
			return n.Name == m.Name
		}
		return roster.ID(n.ID) == m.ID
	})
}

func inState(m roster.Member, state string) api.KilledNode {
	return api.KilledNode{ID: string(m.ID), Name: m.Name, State: state}
}

func (all answers) found() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(all)), answer.found)
}

// removed returns the fullest answer about each removed node. Several members can know the same one.
func (all answers) removed() removedAnswers {
	fullest := removedAnswers{}
	for _, a := range all {
		for node, removed := range a.Removed {
			if best, known := fullest[node]; !known || removed.MayRun > best.MayRun {
				fullest[node] = removed
			}
		}
	}
	return fullest
}

// put replaces the earlier answer of a node, and keeps the count of what that has cancelled or ended. Silence is not
// zero, so it keeps the whole answer. A silent member that has just stopped can add its published statements.
func (all answers) put(node roster.Member, a answer) {
	earlier := all[node.ID]
	if a.silent {
		published := a
		a = earlier
		a.silent = true
		if published.MayRun > earlier.MayRun {
			a.MayRun = published.MayRun
			a.Running = published.Running
		}
	} else {
		a.Cancelled += earlier.Cancelled
		a.Finished += earlier.Finished
		a.Processes = laterProcesses(earlier.Processes, a.Processes)
	}

	a.from = node
	all[node.ID] = a
}
