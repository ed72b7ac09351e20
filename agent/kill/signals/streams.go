// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// cleanUpTimeout limits the deletion of a stream whose events would be refused.
const cleanUpTimeout = 10 * time.Second

// Errors of Streams.
var (
	// ErrNoEndpoint means that the transmitter does not offer this request.
	ErrNoEndpoint = errors.New("the transmitter has no endpoint for this operation")
	// ErrPending means that the transmitter has accepted the request, but has not carried it out yet.
	ErrPending = errors.New("the transmitter hasn't completed the request yet; check again later")
	// ErrSubject means that the agent could not find the sessions of a subject.
	ErrSubject = errors.New("this subject can't be matched to any session")
)

// Streams manages the streams of one transmitter, as a client of its API: SSF 1.0, section 8. Its errors do not quote the
// transmitter's answers. It is safe for concurrent use.
type Streams struct{ *receiver }

// Streams returns the streams of a configured transmitter.
func (s *Signals) Streams(transmitter string) (*Streams, error) {
	r := s.receivers[transmitter]
	if r == nil {
		return nil, fmt.Errorf("no transmitter is named %q", transmitter)
	}
	return &Streams{r}, nil
}

// NeedsSubjects reports whether a new stream has no events until subjects are added to it.
func (s *Streams) NeedsSubjects(ctx context.Context) bool {
	m, err := s.discover(ctx)
	return err == nil && m.DefaultSubjects == NoSubjects
}

// Create creates a stream. If the agent would refuse its events, Create deletes the stream again and returns an error.
func (s *Streams) Create(ctx context.Context, q StreamRequest) (Stream, error) {
	created, err := s.put(ctx, "create stream", http.MethodPost, "", q)
	if err == nil && created.Delivery.Method != q.Method {
		err = errors.New("the transmitter chose a different delivery method")
	}
	if err == nil {
		return created, nil
	}
	if created.ID != "" {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
		defer cancel()
		err = errors.Join(err, s.Delete(ctx, created.ID))
	}
	return Stream{}, err
}

// Replace replaces the configuration of a stream.
func (s *Streams) Replace(ctx context.Context, id string, q StreamRequest) (Stream, error) {
	return s.put(ctx, "change stream", http.MethodPut, id, q)
}

func (s *Streams) put(ctx context.Context, what, method, id string, q StreamRequest) (Stream, error) {
	body, err := q.body(&s.cfg, id)
	if err != nil {
		return Stream{}, err
	}
	raw, err := s.call(ctx, what, method, configurationEndpoint, nil, body)
	if err != nil {
		return Stream{}, err
	}
	return readStream(raw, &s.cfg)
}

// Get returns a stream.
func (s *Streams) Get(ctx context.Context, id string) (Stream, error) {
	raw, err := s.call(ctx, "read stream", http.MethodGet, configurationEndpoint, url.Values{"stream_id": {id}}, nil)
	if err != nil {
		return Stream{}, err
	}
	return readStream(raw, &s.cfg)
}

// List returns all streams that the transmitter has for this agent.
func (s *Streams) List(ctx context.Context) ([]Stream, error) {
	raw, err := s.call(ctx, "list streams", http.MethodGet, configurationEndpoint, nil, nil)
	if err != nil {
		return nil, err
	}
	return readStreams(raw, &s.cfg)
}

// Delete deletes a stream.
func (s *Streams) Delete(ctx context.Context, id string) error {
	_, err := s.call(ctx, "delete stream", http.MethodDelete, configurationEndpoint, url.Values{"stream_id": {id}}, nil)
	return err
}

// Status returns whether the events of a stream are delivered.
func (s *Streams) Status(ctx context.Context, id string) (StreamStatus, error) {
	raw, err := s.call(ctx, "read status", http.MethodGet, statusEndpoint, url.Values{"stream_id": {id}}, nil)
	if err != nil {
		return StreamStatus{}, err
	}
	return readStatus(raw, id)
}

// SetStatus changes the status of a stream to enabled, paused or disabled. The reason may be empty.
func (s *Streams) SetStatus(ctx context.Context, id, status, reason string) (StreamStatus, error) {
	raw, err := s.call(ctx, "set status", http.MethodPost, statusEndpoint, nil, StreamStatus{ID: id, Status: status, Reason: reason})
	if err != nil {
		return StreamStatus{}, err
	}
	return readStatus(raw, id)
}

func readStatus(raw []byte, id string) (StreamStatus, error) {
	var now StreamStatus
	if err := unmarshal(raw, &now); err != nil {
		return now, fmt.Errorf("status: %w", err)
	}
	if !slices.Contains(statuses, now.Status) || now.ID != "" && now.ID != id { // before SSF 1.0 the answer did not name the stream
		return now, errors.New("the status is unknown or belongs to another stream")
	}
	now.ID, now.Reason = id, jose.Printable(now.Reason)
	return now, nil
}

// AddSubject requests the events about a subject, which is a subject identifier in JSON. Transmitters that send the events of all
// subjects may not offer this.
func (s *Streams) AddSubject(ctx context.Context, id string, subject json.RawMessage) error {
	return s.changeSubject(ctx, "add subject", func(m *Metadata) string { return m.AddSubject }, id, subject)
}

// RemoveSubject asks the transmitter to send no more events about a subject. The agent still accepts such events.
func (s *Streams) RemoveSubject(ctx context.Context, id string, subject json.RawMessage) error {
	return s.changeSubject(ctx, "remove subject", func(m *Metadata) string { return m.RemoveSubject }, id, subject)
}

func (s *Streams) changeSubject(ctx context.Context, what string, endpoint func(*Metadata) string, id string, subject json.RawMessage) error {
	if _, err := s.subjects.find(subject, nil); err != nil {
		return fmt.Errorf("%s: %w: %w", what, ErrSubject, err)
	}
	_, err := s.call(ctx, what, http.MethodPost, endpoint, nil, map[string]any{"stream_id": id, "subject": subject})
	return err
}

// Verify requests a verification event, and waits until the event has arrived at this node: by push, or because Run polls. In a
// cluster, another node may get the event. Then Verify waits until ctx is done.
func (s *Streams) Verify(ctx context.Context, id string) error {
	state, arrived, done := s.checks.begin(id)
	defer done()
	endpoint := func(m *Metadata) string { return m.Verification }
	if _, err := s.call(ctx, "verify stream", http.MethodPost, endpoint, nil, map[string]string{"stream_id": id, "state": state}); err != nil {
		return err
	}
	select {
	case <-arrived:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("verify stream: the verification event didn't arrive at this node: %w", ctx.Err())
	}
}

func configurationEndpoint(m *Metadata) string { return m.Configuration }
func statusEndpoint(m *Metadata) string        { return m.Status }

// call sends a request to an endpoint of the transmitter, with body as JSON if it is not nil, and returns the answer. If the access
// token was refused, call tries once more with a new one. Errors begin with what.
func (s *Streams) call(ctx context.Context, what, method string, endpoint func(*Metadata) string, query url.Values, body any) (answer []byte, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", what, err)
		}
	}()
	m, err := s.discover(ctx)
	if err != nil {
		return nil, err
	}
	if endpoint(m) == "" {
		return nil, ErrNoEndpoint
	}
	u, err := url.Parse(endpoint(m))
	if err != nil {
		return nil, err
	}
	if len(query) > 0 { // the endpoint can have a query of its own
		u.RawQuery = strings.TrimPrefix(u.RawQuery+"&"+query.Encode(), "&")
	}
	var sent []byte
	if body != nil {
		if sent, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	for retry := s.cfg.Access.ClientID != ""; ; retry = false {
		answer, err = s.send(ctx, s.client, method, u.String(), sent, http.StatusOK, http.StatusCreated, http.StatusNoContent)
		var answered *statusError
		switch {
		case !errors.As(err, &answered):
			return answer, err
		case answered.status == http.StatusAccepted:
			return nil, ErrPending
		case answered.status != http.StatusUnauthorized || !retry:
			return nil, err
		}
	}
}
