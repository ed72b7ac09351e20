// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
)

type pollingKey struct{}

// Polling returns a context for requests that a program repeats on its own. They are not the user's activity.
func Polling(ctx context.Context) context.Context { return context.WithValue(ctx, pollingKey{}, true) }

// markActivity tells a remote agent whether a person has caused a request.
func (c *Client) markActivity(req *http.Request) {
	if c.remote && req.Context().Value(pollingKey{}) == nil {
		req.Header.Set(api.HeaderActive, "1")
	}
}
