// SPDX-License-Identifier: Apache-2.0

package text

import "github.com/curfew-proxy/curfew/agent/api"

// Activity says when a connection has last put off the idle timeout of its session.
func Activity(a api.ConnectionActivity) string {
	if a.Ignored {
		return "ignored"
	}
	if a.Watched {
		return Ago(a.Last) + " (person)"
	}
	return Ago(a.Last)
}
