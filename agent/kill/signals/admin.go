// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// Admin implements server.Streams: it manages the event streams of transmitters for operators.
type Admin struct {
	Signals *Reloadable
	URL     func() string // returns the URL of the gateway
}

// verifyTimeout limits how long a verification event may take.
const verifyTimeout = 30 * time.Second

// streamStatuses maps the commands of operators to the statuses of transmitters.
var streamStatuses = map[string]string{api.StreamsEnable: statusEnabled, api.StreamsPause: statusPaused, api.StreamsDisable: statusDisabled}

// Streams implements server.Streams.
func (s *Admin) Streams(ctx context.Context, req api.StreamsRequest) ([]api.StreamInfo, error) {
	of, err := s.Signals.current.Load().Streams(req.Transmitter)
	if err != nil {
		return nil, &api.Error{Code: api.CodeNotFound, Message: err.Error(),
			Hint: "use a name from the signals section of the configuration"}
	}
	list, err := s.do(ctx, of, req)
	if err == nil {
		return list, nil
	}
	e := &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Cause: err,
		Hint: "the transmitter refused the request or didn't respond; see its log and docs/guides/signals.md"}
	switch {
	case errors.Is(err, ErrNoEndpoint):
		e.Hint = "set up the stream in the transmitter's console"
	case errors.Is(err, ErrSubject):
		e.Code, e.Hint = api.CodeBadRequest, `expected an email address or {"format":"iss_sub","iss":ISSUER,"sub":SUBJECT}`
	case errors.Is(err, ErrPending):
		e.Hint = "check again later: curfew streams list " + shell.Args(req.Transmitter)
	case req.Do == api.StreamsVerify:
		e.Hint = "check that the transmitter can reach this agent and trusts its certificate; in a cluster, " +
			"another node may have received the event"
	}
	return nil, e
}

func (s *Admin) do(ctx context.Context, of *Streams, req api.StreamsRequest) ([]api.StreamInfo, error) {
	switch req.Do {
	case api.StreamsList:
		return s.list(ctx, of)
	case api.StreamsCreate:
		return s.create(ctx, of, req)
	case api.StreamsDelete:
		return nil, of.Delete(ctx, req.Stream)
	}
	if err := s.change(ctx, of, req); err != nil {
		return nil, err
	}
	got, err := of.Get(ctx, req.Stream)
	if err != nil {
		return nil, err
	}
	return []api.StreamInfo{s.withStatus(ctx, of, streamInfo(got))}, nil
}

// create creates a stream. The result has a hint if the transmitter sends events only about subjects that were added.
func (s *Admin) create(ctx context.Context, of *Streams, req api.StreamsRequest) ([]api.StreamInfo, error) {
	created, err := of.Create(ctx, s.streamRequest(req))
	if err != nil {
		return nil, err
	}
	info := streamInfo(created)
	if of.NeedsSubjects(ctx) {
		info.Hint = "this transmitter only sends events about subjects that you add: curfew streams add " +
			shell.Args(req.Transmitter, created.ID, "ADDRESS")
	}
	return []api.StreamInfo{info}, nil
}

// streamRequest translates a request of an operator.
func (s *Admin) streamRequest(req api.StreamsRequest) StreamRequest {
	q := StreamRequest{Method: MethodPush, Endpoint: strings.TrimSuffix(s.URL(), "/") + api.PathSignals + req.Transmitter, Description: req.Description}
	if req.Poll {
		q.Method, q.Endpoint = MethodPoll, ""
	}
	return q
}

// change changes an existing stream.
func (s *Admin) change(ctx context.Context, of *Streams, req api.StreamsRequest) error {
	var err error
	switch req.Do {
	case api.StreamsUpdate:
		_, err = of.Replace(ctx, req.Stream, s.streamRequest(req))
	case api.StreamsAdd:
		err = of.AddSubject(ctx, req.Stream, req.Subject)
	case api.StreamsRemove:
		err = of.RemoveSubject(ctx, req.Stream, req.Subject)
	case api.StreamsVerify:
		timeout, cancel := context.WithTimeout(ctx, verifyTimeout)
		defer cancel()
		err = of.Verify(timeout, req.Stream)
	default:
		_, err = of.SetStatus(ctx, req.Stream, streamStatuses[req.Do], req.Reason)
	}
	return err
}

func (s *Admin) list(ctx context.Context, of *Streams) (list []api.StreamInfo, err error) {
	all, err := of.List(ctx)
	if err != nil {
		return nil, err
	}
	for _, stream := range all {
		list = append(list, s.withStatus(ctx, of, streamInfo(stream)))
	}
	return list, nil
}

// withStatus adds the status of the stream.
func (s *Admin) withStatus(ctx context.Context, of *Streams, info api.StreamInfo) api.StreamInfo {
	status, err := of.Status(ctx, info.ID)
	if err != nil {
		info.Status = fmt.Sprintf("unknown: %v", err)
		return info
	}
	info.Status, info.Reason = status.Status, status.Reason
	return info
}

func streamInfo(s Stream) api.StreamInfo {
	info := api.StreamInfo{ID: s.ID, Delivery: "push", Endpoint: s.Delivery.Endpoint, Events: s.EventsDelivered, Description: s.Description}
	if s.Delivery.Method == MethodPoll {
		info.Delivery = "poll"
	}
	return info
}
