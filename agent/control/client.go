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
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/util/denial"
)

// Limits of a client. The times are those without progress.
const (
	queryTimeout  = 10 * time.Second
	auditTimeout  = time.Minute
	probeTimeout  = 3 * time.Second
	changeTimeout = actTimeout + 30*time.Second // a removal may wait that minute, and then asks about statements
	maxErrorBody  = 64 << 20                    // bytes; an error can have the result of a large kill
)

// Client calls the operators' API. Its errors are *api.Error, with a hint if possible. An order whose verdict isn't
// over returns both its result and an error: see api.ExceptVerdict. A Client is safe for concurrent use.
type Client struct {
	socket string // or host:port
	base   string // of URLs
	remote bool
	http   *http.Client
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

// Services lists the services by name.
func (c *Client) Services(ctx context.Context) (list []api.ServiceInfo, err error) {
	return list, c.get(ctx, "/v1/services", nil, &list)
}

// Sessions lists the live sessions of a subject, newest first, and with all also those that ended recently. An empty subject means
// all subjects.
func (c *Client) Sessions(ctx context.Context, subject string, all bool) (list []api.SessionInfo, err error) {
	q := url.Values{"subject": {subject}, "all": {strconv.FormatBool(all)}}
	return list, c.get(ctx, "/v1/sessions", q, &list)
}

// Orders of lists.
const (
	SortByLeft    = "left"    // the sessions that end soonest first; by default, the newest are first
	SortByTraffic = "traffic" // the connections that have moved the most data first; by default, the oldest are first
)

// Filter selects a part of a list for a screen.
type Filter struct {
	Text  string // in the user, the services or the addresses
	Sort  string
	Limit int
}

// FindSessions returns the first live sessions that a filter selects, and how many there are.
func (c *Client) FindSessions(ctx context.Context, f Filter) (list []api.SessionInfo, total int, err error) {
	return find[api.SessionInfo](ctx, c, "/v1/sessions", f)
}

// FindConnections returns the first live connections that a filter selects, and how many there are.
func (c *Client) FindConnections(ctx context.Context, f Filter) (list []api.ConnectionInfo, total int, err error) {
	return find[api.ConnectionInfo](ctx, c, "/v1/connections", f)
}

func find[T any](ctx context.Context, c *Client, path string, f Filter) (list []T, total int, err error) {
	ctx, cancel := stall.WithHTTPTimeout(ctx, queryTimeout)
	defer cancel()
	q := url.Values{"filter": {f.Text}, "sort": {f.Sort}, "limit": {strconv.Itoa(f.Limit)}}
	resp, err := c.send(ctx, http.MethodGet, path+"?"+q.Encode(), nil)
	if err != nil {
		return nil, 0, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&list); err != nil {
		return nil, 0, c.explain(fmt.Errorf("read answer: %w", err))
	}
	total, err = strconv.Atoi(resp.Header.Get(headerTotal))
	return list, total, err
}

// Session returns one session by its ID or a unique prefix of it.
func (c *Client) Session(ctx context.Context, prefix string) (si api.SessionInfo, err error) {
	return si, c.get(ctx, "/v1/sessions/"+url.PathEscape(prefix), nil, &si)
}

// ConnectionFilter selects connections. Empty fields match all.
type ConnectionFilter struct {
	Session, Service, Subject string
	Node                      string // only for ClusterConnections
}

// Connections lists live connections, oldest first.
func (c *Client) Connections(ctx context.Context, f ConnectionFilter) (list []api.ConnectionInfo, err error) {
	q := url.Values{"session": {f.Session}, "service": {f.Service}, "subject": {f.Subject}}
	return list, c.get(ctx, "/v1/connections", q, &list)
}

// Audit returns records of the audit trail.
func (c *Client) Audit(ctx context.Context, q api.AuditQuery) (res api.AuditResult, err error) {
	v := url.Values{"subject": {q.Subject}, "by": {q.By}, "action": {q.Action}, "service": {q.Service}, "session": {q.Session}, "limit": {strconv.Itoa(q.Limit)}}
	v.Set("node", q.Node)
	if !q.Since.IsZero() {
		v.Set("since", q.Since.Format(time.RFC3339))
	}
	ctx, cancel := stall.WithHTTPTimeout(ctx, auditTimeout)
	defer cancel()
	err = c.roundTrip(ctx, http.MethodGet, "/v1/audit?"+v.Encode(), nil, &res)
	res.KeepNode(q.Node)
	return res, err
}

// Kill ends sessions.
func (c *Client) Kill(ctx context.Context, req api.KillRequest) (res api.KillResult, err error) {
	return res, c.post(ctx, "/v1/kill", req, &res)
}

// CreateSession creates a session for a key.
func (c *Client) CreateSession(ctx context.Context, req api.CreateSessionRequest) (res api.CreateSessionResult, err error) {
	return res, c.post(ctx, "/v1/sessions", req, &res)
}

// Nodes returns the agent's view of its cluster.
func (c *Client) Nodes(ctx context.Context) (info api.ClusterInfo, err error) {
	return info, c.get(ctx, "/v1/cluster", nil, &info)
}

// ClusterToken returns a token with which nodes can join.
func (c *Client) ClusterToken(ctx context.Context, req api.TokenRequest) (res api.TokenResult, err error) {
	return res, c.post(ctx, "/v1/cluster/token", req, &res)
}

// ChangeCluster changes the members of the cluster, and returns the new view of it.
func (c *Client) ChangeCluster(ctx context.Context, req api.ClusterChange) (info api.ClusterInfo, err error) {
	return info, c.post(ctx, "/v1/cluster", req, &info)
}

// Streams lists or changes the streams of a transmitter of security events. It returns the streams that the request concerns.
func (c *Client) Streams(ctx context.Context, req api.StreamsRequest) (list []api.StreamInfo, err error) {
	return list, c.post(ctx, "/v1/streams", req, &list)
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

var errAskAgain = errors.New("an upgrade has ended the stream")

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
				return c.unreachable("the agent has stopped", "", err)
			}
			return c.explain(fmt.Errorf("read events: %w", err))
		}
		if err := each(ev); err != nil {
			return err
		}
	}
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
		return c.explain(fmt.Errorf("read answer: %w", err))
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
		return &api.Error{Code: api.CodeInternal, Message: "the agent answered " + resp.Status}
	}
	return e
}

// explain returns an error with a hint for a request that got no answer.
func (c *Client) explain(err error) error {
	switch {
	case c.remote && !errors.Is(err, context.Canceled):
		return c.unreachable(fmt.Sprintf("no answer from %s: %v", c.socket, err), "check that the agent runs and that this host reaches it", err)
	case runtime.GOOS != "linux" && !errors.Is(err, context.Canceled):
		return c.unreachable("no agent answers on "+c.socket, "agents run only on Linux: name one with --agent HOST", err)
	case errors.Is(err, fs.ErrNotExist):
		return c.unreachable("there is no control socket at "+c.socket, "is the agent running? Start it with: curfew agent", err)
	case errors.Is(err, fs.ErrPermission):
		return c.unreachable("the control socket "+c.socket+" cannot be opened by this user",
			denial.Hint("run the command as root"), err)
	case errors.Is(err, context.Canceled):
		return c.unreachable("interrupted", "", err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return c.unreachable("the agent does not answer on "+c.socket,
			"if it hangs, kill sessions without it: curfew kill --local --subject NAME", err)
	case isRefused(err):
		return c.unreachable("no agent answers on the control socket "+c.socket, "the agent is not running. Start it with: curfew agent", err)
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
