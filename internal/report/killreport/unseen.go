// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

const (
	unseenLead = "not visible to Curfew and may still be running: "
	unseenPage = "; see docs/reference/kill-results.md#work-curfew-cant-see"
)

// UnseenLocally is Report.Unseen for a kill without the agent, which reads no configuration.
const UnseenLocally = unseenLead +
	"operations started in tcp services; processes on untracked SSH hosts; pods and tokens in Kubernetes" + unseenPage

// maxUnseen limits each list of api.UnseenWork, so that it fits into an audit record.
const maxUnseen = 10

func (k Kill) unseen() string {
	if k.Local {
		return UnseenLocally
	}
	return Unseen(k.Result)
}

// Unseen returns Report.Unseen for a kill that an agent has made.
func Unseen(res api.KillResult) string { return describeUnseen(res, res.Untracked) }

// UnseenWork is Unseen for records and programs. It returns nil if there is no such work.
func UnseenWork(res api.KillResult) *api.UnseenWork {
	text := Unseen(res)
	if text == "" {
		return nil
	}

	first := func(names []string) []string { return names[:min(len(names), maxUnseen)] }
	return &api.UnseenWork{Text: text, TCPServices: first(res.TCPServices), Untracked: first(res.Untracked),
		Kubernetes: first(res.Kubernetes)}
}

// describeUnseen returns one line about all that may outlive an order without making it fail. It is empty if there is
// nothing. SSH names the services whose processes the order does not end.
func describeUnseen(res api.KillResult, ssh []string) string {
	var parts []string
	add := func(what string, names []string) {
		if len(names) > 0 {
			parts = append(parts, what+" "+ShortenNames(names))
		}
	}

	add("operations started in", res.TCPServices)
	add("statements on", res.Statements().Unchecked)
	add("processes started through", ssh)
	add("pods and tokens created through", res.Kubernetes)

	// Any other order has a problem for these.
	if res.DryRun && res.Processes.Unseen {
		parts = append(parts, "processes on stopped or unreachable nodes")
	}
	if res.DryRun && res.Processes.UnseenOn != "" {
		parts = append(parts, "processes on "+res.Processes.UnseenOn)
	}
	if res.DryRun && res.Processes.Lost > 0 {
		parts = append(parts, listing.Count(res.Processes.Lost, "process")+" that the kernel lost track of")
	}
	if res.DryRun && res.Processes.Error != "" {
		parts = append(parts, "processes that were not checked ("+res.Processes.Error+")")
	}

	if len(parts) == 0 {
		return ""
	}
	return unseenLead + strings.Join(parts, "; ") + unseenPage
}
