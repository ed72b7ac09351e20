// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/util/denial"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// Limits of a client. The times are those without progress.
const (
	queryTimeout  = 10 * time.Second
	auditTimeout  = time.Minute
	probeTimeout  = 3 * time.Second
	changeTimeout = 90 * time.Second // a removal may wait a minute, and then asks about statements
	maxErrorBody  = 64 << 20         // bytes; an error can have the result of a large kill
)

// Client calls the operators' API. Its errors are *api.Error, with a hint if possible. An order whose verdict isn't
// over returns both its result and an error: see api.ExceptVerdict. A Client is safe for concurrent use.
type Client struct {
	socket string // or host:port
	base   string // of URLs
	remote bool
	http   *http.Client

	token    string    // or empty
	failover *failover // nil unless it's from NewTokenClient
}

// NewClient returns a client for the Unix socket at path. It connects when it is used.
func NewClient(path string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", path)
	}
	return &Client{socket: path, base: "http://curfew", http: &http.Client{Transport: &http.Transport{DialContext: dial}}}
}

// NewRemoteClient returns a client for the gateway of an agent at host:port. The transport must show the agent who the user is.
func NewRemoteClient(host string, transport http.RoundTripper) *Client {
	base := url.URL{Scheme: "https", Host: host, Path: strings.TrimSuffix(api.PathAdmin, "/")}
	return &Client{socket: host, base: base.String(), remote: true, http: &http.Client{Transport: transport}}
}

// Me returns the caller with the roles at this agent. It gives up soon, so it also shows whether the agent answers.
func (c *Client) Me(ctx context.Context) (me api.Caller, err error) {
	ctx, cancel := stall.WithHTTPTimeout(ctx, probeTimeout)
	defer cancel()
	return me, c.roundTrip(ctx, http.MethodGet, "/v1/me", nil, &me)
}

// Status returns the status of the agent.
func (c *Client) Status(ctx context.Context) (st api.Status, err error) {
	return st, c.get(ctx, "/v1/status", nil, &st)
}

func (c *Client) get(ctx context.Context, path string, q url.Values, into any) error {
	ctx, cancel := stall.WithHTTPTimeout(ctx, queryTimeout)
	defer cancel()
	return c.roundTrip(ctx, http.MethodGet, path+"?"+q.Encode(), nil, into)
}

// post sends a request that may take long. It first checks that the agent answers. Otherwise an operator would wait for an agent that
// hangs, instead of using kill --local.
func (c *Client) post(ctx context.Context, path string, body, into any) error {
	if _, err := c.Me(ctx); err != nil {
		return err
	}
	ctx, cancel := stall.WithHTTPTimeout(ctx, changeTimeout)
	defer cancel()
	b, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("write request: %w", err)
	}
	return c.roundTrip(ctx, http.MethodPost, path, b, into)
}

func (c *Client) roundTrip(ctx context.Context, method, path string, body []byte, into any) error {
	resp, err := c.exchange(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return readError(resp, into)
	}
	if err := json.NewDecoder(resp.Body).Decode(into); err != nil {
		return c.explain(fmt.Errorf("read response: %w", err))
	}
	return nil
}

// send returns a successful answer, or an error. The caller closes the body.
func (c *Client) send(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	resp, err := c.exchange(ctx, method, path, body)
	if err != nil || resp.StatusCode == http.StatusOK {
		return resp, err
	}
	defer resp.Body.Close()
	return nil, readError(resp, &struct{}{})
}

// exchange returns a response with any status. The caller closes the body.
func (c *Client) exchange(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("write request: %w", err)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	c.markActivity(req)
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, c.explain(err)
	}
	resp.Body = stall.Body(ctx, resp.Body)
	return resp, nil
}

// readError returns the error in a response. If it has a verdict, the response also has a result, which goes to result.
func readError(resp *http.Response, result any) error {
	e := &api.Error{}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody))
	if err == nil {
		err = json.Unmarshal(body, e)
	}
	if err == nil && e.Verdict != nil {
		err = json.Unmarshal(body, result)
	}
	if err != nil || e.Message == "" {
		return &api.Error{Code: api.CodeInternal, Message: "the agent responded with " + resp.Status}
	}
	return e
}

// explain returns an error with a hint for a request that got no answer.
func (c *Client) explain(err error) error {
	switch {
	case c.remote && !errors.Is(err, context.Canceled):
		return c.unreachable(fmt.Sprintf("no response from %s: %v", c.socket, err),
			"check that the agent is running and that this host can reach it", err)
	case runtime.GOOS != "linux" && !errors.Is(err, context.Canceled):
		return c.unreachable("no agent is listening on "+
			c.socket, "agents only run on Linux; specify one with --agent HOST", err)
	case errors.Is(err, fs.ErrNotExist):
		return c.unreachable("there is no control socket at "+c.socket, "is the agent running? Start it with: curfew agent", err)
	case errors.Is(err, fs.ErrPermission):
		return c.unreachable("you don't have permission to open the control socket "+c.socket,
			denial.Hint("run the command as root"), err)
	case errors.Is(err, context.Canceled):
		return c.unreachable("interrupted", "", err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return c.unreachable("the agent isn't responding on "+c.socket,
			"if it's hung, you can kill sessions without it: "+phrase.LocalKill, err)
	case isRefused(err):
		return c.unreachable("no agent is listening on the control socket "+
			c.socket, "the agent is not running. Start it with: curfew agent", err)
	}
	return c.unreachable(fmt.Sprintf("control socket %s: %v", c.socket, err), "", err)
}

func (c *Client) unreachable(message, hint string, cause error) error {
	return &api.Error{Code: api.CodeUnreachable, Message: message, Hint: hint, Cause: cause}
}

func isRefused(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" && !op.Timeout()
}
