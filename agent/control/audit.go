// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
)

// Audit returns records of the audit trail.
func (c *Client) Audit(ctx context.Context, q api.AuditQuery) (res api.AuditResult, err error) {
	v := url.Values{"subject": {q.Subject}, "by": {q.By}, "action": {q.Action}, "service": {q.Service}, "session": {q.Session}, "limit": {strconv.Itoa(q.Limit)}}
	v.Set("node", q.Node)
	if !q.Since.IsZero() {
		v.Set("since", q.Since.Format(time.RFC3339))
	}

	node := c.anyNode(ctx, api.AdminView)
	ctx, cancel := stall.WithHTTPTimeout(ctx, auditTimeout)
	defer cancel()
	err = node.roundTrip(ctx, http.MethodGet, "/v1/audit?"+v.Encode(), nil, &res)
	return res, err
}

// AuditRecords returns a page of records.
func (c *Client) AuditRecords(ctx context.Context, q api.AuditSearch) (page api.AuditPage, err error) {
	err = c.anyNode(ctx, api.AdminView).search(ctx, "/v1/audit/records", q, &page)
	return page, err
}

// AuditAccesses returns a page of accesses.
func (c *Client) AuditAccesses(ctx context.Context, q api.AuditSearch) (page api.AccessPage, err error) {
	err = c.anyNode(ctx, api.AdminView).search(ctx, "/v1/audit/accesses", q, &page)
	return page, err
}

func (c *Client) search(ctx context.Context, path string, q api.AuditSearch, into any) error {
	v := url.Values{"subject": {q.Subject}, "person": {q.Person}, "by": {q.By}, "action": {q.Action},
		"service": {q.Service}, "session": {q.Session}, "node": {q.Node}, "cursor": {q.Cursor}}
	if q.Limit != 0 {
		v.Set("limit", strconv.Itoa(q.Limit))
	}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			v.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}

	ctx, cancel := stall.WithHTTPTimeout(ctx, auditTimeout)
	defer cancel()
	return c.roundTrip(ctx, http.MethodGet, path+"?"+v.Encode(), nil, into)
}

// Events calls each for the events after a sequence number that the agent still has. With follow, it goes on with new events until ctx
// is done, and then returns nil. It stops if each returns an error, and returns that.
func (c *Client) Events(ctx context.Context, since uint64, follow bool, each func(api.Event) error) error {
	for {
		err := c.events(ctx, since, follow, func(ev api.Event) error {
			since = max(since, ev.Seq)
			return each(ev)
		})
		if !errors.Is(err, errAskAgain) {
			return err
		}
	}
}

var errAskAgain = errors.New("an upgrade closed the stream")

func (c *Client) events(ctx context.Context, since uint64, follow bool, each func(api.Event) error) error {
	q := url.Values{"since": {strconv.FormatUint(since, 10)}, "follow": {strconv.FormatBool(follow)}}
	if follow {
		ctx = Polling(ctx)
		q.Set("keep_alive", "true")
	}
	resp, err := c.send(ctx, http.MethodGet, "/v1/events?"+q.Encode(), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for dec := json.NewDecoder(resp.Body); ; {
		var ev api.Event
		if err := dec.Decode(&ev); err != nil {
			switch {
			case ctx.Err() != nil, !follow && errors.Is(err, io.EOF):
				return nil
			case resp.Trailer.Get(api.TrailerAskAgain) != "":
				return errAskAgain
			case errors.Is(err, io.EOF):
				return c.unreachable("the agent stopped", "", err)
			}
			return c.explain(fmt.Errorf("read events: %w", err))
		}
		if err := each(ev); err != nil {
			return err
		}
	}
}
