// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// readyTimeout limits the question whether a node is ready.
const readyTimeout = 30 * time.Second

// NotReady returns why the node that answers is not ready for users, in a few printable words. It returns "" if the
// node is ready, only drains, or does not say.
func (a *Agent) NotReady(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+a.Address.String()+"/readyz", nil)
	if err != nil {
		return ""
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()

	body, _ := io.ReadAll(io.LimitReader(resp.Body, 64)) // a part of the reason is enough
	reason := clean(strings.TrimSpace(string(body)))
	if resp.StatusCode != http.StatusServiceUnavailable || reason == "draining" {
		return ""
	}
	return cmp.Or(reason, "unavailable")
}

// doubtUnknownKey replaces a node's answer that it does not know the client key, if that node is not ready. It may have
// missed the sign-in, so its answer is no proof that the session has ended. A node that drains misses nothing.
func (a *Agent) doubtUnknownKey(ctx context.Context, answer error) error {
	reason := a.NotReady(ctx)
	if reason == "" {
		return answer
	}
	return &api.Error{Code: api.CodeUnavailable,
		Hint: "your session may still be active; try again later, or contact your administrator",
		Message: fmt.Sprintf("the node serving %s isn't ready (%s) and has no record of your session",
			a.Named(), reason)}
}
