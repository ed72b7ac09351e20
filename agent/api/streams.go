// SPDX-License-Identifier: Apache-2.0

package api

import "encoding/json"

// Values of StreamsRequest.Do.
const (
	StreamsList    = "list"
	StreamsCreate  = "create"
	StreamsUpdate  = "update" // replace the configuration with the one a new stream would get
	StreamsAdd     = "add"    // add a subject
	StreamsRemove  = "remove" // remove a subject
	StreamsVerify  = "verify"
	StreamsEnable  = "enable"
	StreamsPause   = "pause"
	StreamsDisable = "disable"
	StreamsDelete  = "delete"
)

// StreamsRequest lists or changes a security event transmitter's streams.
type StreamsRequest struct {
	Transmitter string `json:"transmitter"`
	Do          string `json:"do"`
	Stream      string `json:"stream,omitempty"` // the stream's ID; not used for list or create
	Poll        bool   `json:"poll,omitempty"`   // for create and update: poll for events instead of receiving pushes
	// Subject is the subject identifier (RFC 9493) for add and remove.
	Subject     json.RawMessage `json:"subject,omitempty"`
	Description string          `json:"description,omitempty"`
	Reason      string          `json:"reason,omitempty"` // for enable, pause, and disable: sent to the transmitter
}

// StreamInfo describes a stream.
type StreamInfo struct {
	ID          string   `json:"id"`
	Delivery    string   `json:"delivery"` // "push" or "poll"
	Endpoint    string   `json:"endpoint"`
	Events      []string `json:"events"` // the event types that are delivered
	Status      string   `json:"status,omitempty"`
	Reason      string   `json:"reason,omitempty"`
	Description string   `json:"description,omitempty"`
	Hint        string   `json:"hint,omitempty"` // what the administrator still needs to do
}
