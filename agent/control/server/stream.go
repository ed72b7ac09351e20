// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config/settings"
)

// events writes the events after ?since=SEQ, one JSON object in each line. With ?follow=true, it goes on with new events until the
// caller hangs up or the agent stops.
func (s *Server) events(w http.ResponseWriter, r *http.Request) {
	var since uint64
	if text := r.FormValue("since"); text != "" {
		var err error
		if since, err = strconv.ParseUint(text, 10, 64); err != nil {
			writeError(w, badRequest("since: expected a sequence number", "use the seq of an event"))
			return
		}
	}
	ctx, stop := callerOf(r).whileAllowed(r.Context(), api.AdminView)
	defer stop()
	reader := s.cfg.Events.ReadFrom(since)
	out := newStream(w)
	evs, lost := reader.Available()
	for ctx.Err() == nil && (len(evs) > 0 || lost > 0) { // there are always new ones for a caller who reads slowly
		if out.send(evs, lost) != nil {
			return // the caller has hung up, or does not read
		}
		evs, lost = reader.Available()
	}
	if r.FormValue("keep_alive") == "true" {
		out.settings = s.cfg.Settings
	}
	if r.FormValue("follow") == "true" {
		_ = out.follow(ctx, reader) // the caller has hung up or may no longer see this, or the agent stops
	}
}

// stream writes batches of events, each within writeTimeout.
type stream struct {
	enc *json.Encoder
	rc  *http.ResponseController

	w        io.Writer
	settings *settings.Live // nil: a quiet stream stays silent
}

func newStream(w http.ResponseWriter) *stream {
	w.Header().Set("Content-Type", "application/x-ndjson")
	s := &stream{enc: json.NewEncoder(io.Writer(w)), rc: http.NewResponseController(w), w: w}
	s.enc.SetEscapeHTML(false)
	_ = s.rc.SetReadDeadline(time.Time{}) // otherwise readTimeout would end the stream
	_ = s.rc.Flush()                      // shows the caller that it is connected
	return s
}

func (s *stream) follow(ctx context.Context, r *Reader) error {
	for {
		evs, lost, err := s.next(ctx, r)
		if err != nil {
			return err
		}
		if err := s.send(evs, lost); err != nil {
			return err
		}
	}
}

// next waits for events. Meanwhile, it writes spaces, so that no balancer or proxy cuts the stream. They begin the next
// line, where JSON allows them.
func (s *stream) next(ctx context.Context, r *Reader) (evs []api.Event, lost uint64, err error) {
	if s.settings == nil {
		return r.Next(ctx)
	}

	for {
		quiet, cancel := context.WithTimeout(ctx, s.settings.Load().KeepAlive)
		evs, lost, err = r.Next(quiet)
		cancel()
		if err == nil || ctx.Err() != nil {
			return evs, lost, err
		}

		_ = s.rc.SetWriteDeadline(time.Now().Add(writeTimeout)) // as in send
		if _, err := io.WriteString(s.w, " "); err != nil {
			return nil, 0, err
		}
		if err := s.rc.Flush(); err != nil {
			return nil, 0, err
		}
	}
}

func (s *stream) send(evs []api.Event, lost uint64) error {
	_ = s.rc.SetWriteDeadline(time.Now().Add(writeTimeout)) // server.go sets none, because streams can be long
	if lost > 0 {
		if err := s.enc.Encode(api.Event{Time: time.Now(), Type: api.EventLost, Lost: lost}); err != nil {
			return err
		}
	}
	for _, ev := range evs {
		if err := s.enc.Encode(ev); err != nil {
			return err
		}
	}
	return s.rc.Flush()
}
