// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import "github.com/curfew-proxy/curfew/agent/api"

// Removed is like ClusterChanged for the removal of a node, a connector or a token, and for a reset.
func (r *Recorder) Removed(by api.Caller, change string, verdict api.Verdict) {
	r.Log.Warn("cluster changed", "change", change, "by", by.Name, "over", verdict.Over)
	r.add(api.AuditRecord{Action: api.AuditCluster, By: by.Name, Source: by.Source, Message: change,
		Verdict: brief(verdict)})

	if len(verdict.Problems) > 0 {
		change += ": " + brief(verdict).String()
	}
	r.Publish(api.Event{Type: api.EventCluster, By: by.Name, Detail: change})
}
