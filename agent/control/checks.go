// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// explainTimeout is longer than the agent waits for nodes and policy engines.
const explainTimeout = 30 * time.Second

// Checks has the agent try the files and servers that its configuration names, from inside its sandbox.
func (c *Client) Checks(ctx context.Context) (list []api.Check, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // logins at far servers take long
	defer cancel()
	return list, c.roundTrip(ctx, http.MethodGet, "/v1/checks", nil, &list)
}

// Drill tests a kill and a deadline on all nodes.
func (c *Client) Drill(ctx context.Context) (api.DrillResult, error) {
	var res api.DrillResult
	err := c.anyNode(ctx, api.AdminKill).post(ctx, "/v1/drill", struct{}{}, &res)
	return res, err
}

// Explain says who may connect to a service, or why a person may not.
func (c *Client) Explain(ctx context.Context, q api.ExplainQuery) (e api.Explanation, err error) {
	v := url.Values{"service": {q.Service}, "subject": {q.Subject}, "method": {q.Method}, "path": {q.Path}}
	if q.Source.IsValid() {
		v.Set("source", q.Source.String())
	}
	if !q.At.IsZero() {
		v.Set("at", q.At.Format(time.RFC3339Nano))
	}

	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	err = c.roundTrip(ctx, http.MethodGet, "/v1/explain?"+v.Encode(), nil, &e)
	return e, err
}

// TryReload says what a reload with some settings would do. See agent.TryReload.
func (c *Client) TryReload(ctx context.Context, settings []byte) (trial api.ReloadTrial, err error) {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()

	err = c.roundTrip(ctx, http.MethodPost, "/v1/reload/trial", settings, &trial)
	return trial, err
}

// LastCuts returns what the last reload has ended.
func (c *Client) LastCuts(ctx context.Context) (cuts api.ReloadCuts, err error) {
	return cuts, c.get(ctx, "/v1/reload/cuts", nil, &cuts)
}

// BeginTrial begins a sign-in that makes no session.
func (c *Client) BeginTrial(ctx context.Context, req api.TrialRequest) (t api.Trial, err error) {
	return t, c.post(ctx, "/v1/trials", req, &t)
}

// Trial returns the state of such a sign-in.
func (c *Client) Trial(ctx context.Context, id string) (t api.Trial, err error) {
	return t, c.get(ctx, "/v1/trials/"+url.PathEscape(id), nil, &t)
}
