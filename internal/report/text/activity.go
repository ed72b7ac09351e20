// SPDX-License-Identifier: Apache-2.0

// Package text formats values for display in a terminal.
package text

import (
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// Activity says when a connection has last put off the idle timeout of its session.
func Activity(a api.ConnectionActivity) string {
	if a.Ignored {
		return "ignored"
	}
	if a.Watched {
		return display.Ago(a.Last) + " (input)"
	}
	return display.Ago(a.Last)
}
