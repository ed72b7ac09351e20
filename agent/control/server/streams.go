// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Streams manages the streams of events that transmitters send to this agent. The caller gets an *api.Error unchanged.
// Implementations are safe for concurrent use.
type Streams interface {
	// Streams carries out a request, and returns the streams that it concerns, except a deleted one.
	Streams(ctx context.Context, req api.StreamsRequest) ([]api.StreamInfo, error)
}

var streamVerbs = []string{api.StreamsList, api.StreamsCreate, api.StreamsUpdate, api.StreamsAdd, api.StreamsRemove, api.StreamsVerify, api.StreamsEnable, api.StreamsPause, api.StreamsDisable, api.StreamsDelete}

func (s *Server) streams(r *http.Request) (any, error) {
	var req api.StreamsRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}
	needsStream := req.Do != api.StreamsList && req.Do != api.StreamsCreate
	switch {
	case (req.Do == api.StreamsAdd || req.Do == api.StreamsRemove) != (req.Subject != nil):
		return nil, badRequest("add and remove require a subject, "+
			"and other commands don't accept one", "see: curfew streams add --help")
	case !slices.Contains(streamVerbs, req.Do) || req.Transmitter == "" || needsStream != (req.Stream != ""):
		return nil, badRequest("expected a command, a transmitter, "+
			"and a stream if the command needs one", "see: curfew streams --help")
	}
	list, err := s.cfg.Streams.Streams(r.Context(), req)
	s.cfg.Log.Info("streams of security events", "do", req.Do, "transmitter", req.Transmitter, "stream", req.Stream, "by", callerOf(r).Name, "error", err)
	if err == nil && req.Do != api.StreamsList && req.Do != api.StreamsVerify {
		s.cfg.Recorder.ConfigurationChanged(callerOf(r).Caller, strings.TrimSpace("streams "+req.Do+" "+req.Transmitter+" "+req.Stream))
	}
	return orEmpty(list), err
}
