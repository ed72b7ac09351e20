// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Methods of delivery: SSF 1.0, section 6.1.
const (
	MethodPush = "urn:ietf:rfc:8935"
	MethodPoll = "urn:ietf:rfc:8936"
)

// Statuses of streams: SSF 1.0, section 8.1.2.1.
const (
	statusEnabled  = "enabled"
	statusPaused   = "paused"   // the transmitter keeps the events for later
	statusDisabled = "disabled" // the transmitter drops the events
)

var statuses = []string{statusEnabled, statusPaused, statusDisabled}

// Stream is the configuration of a stream, as its transmitter describes it: SSF 1.0, section 8.1.1.
type Stream struct {
	ID              string   `json:"stream_id"`
	Issuer          string   `json:"iss"`
	Audience        Audience `json:"aud"`
	Delivery        Delivery `json:"delivery"`
	EventsDelivered []string `json:"events_delivered"`
	Description     string   `json:"description"`
}

// Delivery says how the events of a stream are delivered.
type Delivery struct {
	Method   string `json:"method"`
	Endpoint string `json:"endpoint_url,omitempty"` // the agent's for push, the transmitter's for poll
	// Authorization is the header that the transmitter sends with each push. Streams never returns it.
	Authorization string `json:"authorization_header,omitempty"`
}

// Audience is the claim aud: in JSON a string, or an array of strings.
type Audience []string

// UnmarshalJSON implements json.Unmarshaler.
func (a *Audience) UnmarshalJSON(b []byte) (err error) {
	*a, err = jose.Texts("aud", b)
	return err
}

// StreamRequest describes a stream that is to be created or replaced.
type StreamRequest struct {
	Method      string // MethodPush or MethodPoll
	Endpoint    string // for push: https://AGENT/v1/signals/NAME
	Description string // may be empty
}

// StreamStatus says whether the events of a stream are delivered: SSF 1.0, section 8.1.2.
type StreamStatus struct {
	ID     string `json:"stream_id"`
	Status string `json:"status"` // enabled, paused or disabled
	Reason string `json:"reason,omitempty"`
}

// body returns the request in JSON. The id is empty for a new stream.
func (q *StreamRequest) body(t *Transmitter, id string) (map[string]any, error) {
	delivery := Delivery{Method: q.Method}
	if q.Method == MethodPush {
		if len(t.Tokens) == 0 {
			return nil, errors.New("tokens: the transmitter has no token to push events with")
		}
		delivery.Endpoint, delivery.Authorization = q.Endpoint, "Bearer "+t.Tokens[0]
	}
	body := map[string]any{"delivery": delivery, "events_requested": EventTypes()}
	if q.Description != "" {
		body["description"] = q.Description
	}
	if id != "" {
		body["stream_id"] = id
	}
	return body, nil
}

// readStream reads a stream that the transmitter has described. It returns an error if the agent would refuse the events of the
// stream. Section 8.1.1.1 requires the check of the issuer.
func readStream(raw []byte, t *Transmitter) (Stream, error) {
	var s Stream
	if err := unmarshal(raw, &s); err != nil {
		return s, fmt.Errorf("stream: %w", err)
	}
	s.Delivery.Authorization = ""
	audience := jose.Printable(fmt.Sprint([]string(s.Audience)))
	switch {
	case s.ID == "" || len(s.ID) > maxIdentifier || !jose.IsPrintable(s.ID):
		return s, errors.New("stream_id is missing, too long, or not printable")
	case s.Issuer != t.Issuer:
		return s, fmt.Errorf("the stream belongs to issuer %q, not to %q", jose.Printable(s.Issuer), t.Issuer)
	case !slices.Contains(s.Audience, t.Audience):
		return s, fmt.Errorf("the stream's audience is %q; if that refers to this agent, "+
			"use it as the audience setting", audience)
	case len(s.Audience) > 1:
		return s, fmt.Errorf("the stream has several audiences (%q), so its events would be refused", audience)
	}
	return s, nil
}

// readStreams reads a list of streams.
func readStreams(raw []byte, t *Transmitter) ([]Stream, error) {
	var list []json.RawMessage
	if json.Unmarshal(raw, &list) != nil {
		return nil, errors.New("expected a list of streams")
	}
	streams := make([]Stream, len(list))
	for i, one := range list {
		var err error
		if streams[i], err = readStream(one, t); err != nil {
			return nil, err
		}
	}
	return streams, nil
}
