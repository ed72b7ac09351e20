// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

const (
	maxSettings  = 64 << 20 // bytes of a configuration with its files
	maxParameter = 4096     // bytes
)

// Explainer says why users may connect, or may not. It changes nothing. Its errors are like those of an Actor.
type Explainer interface {
	Explain(context.Context, api.ExplainQuery) (api.Explanation, error)
	// TryReload says what a reload would do, with settings in the format of package settings.
	TryReload(ctx context.Context, settings io.Reader) (api.ReloadTrial, error)
	// LastCuts returns what the last reload has ended, or nil if this process has had none.
	LastCuts() *api.ReloadCuts
}

func (s *Server) explain(r *http.Request) (any, error) {
	q, err := readExplainQuery(r.URL.Query())
	if err != nil {
		return nil, err
	}
	return s.cfg.Explainer.Explain(r.Context(), q)
}

func readExplainQuery(v url.Values) (q api.ExplainQuery, err error) {
	for name := range v {
		if len(v.Get(name)) > maxParameter {
			return q, badRequest(fmt.Sprintf("a parameter is longer than %d bytes", maxParameter), "shorten it")
		}
	}

	q = api.ExplainQuery{Service: v.Get("service"), Subject: v.Get("subject"), Method: v.Get("method"), Path: v.Get("path")}
	if q.Service == "" {
		return q, badRequest("the service parameter is missing", "list the services with: curfew services")
	}
	if (q.Method == "") != (q.Path == "") || q.Path != "" && !strings.HasPrefix(q.Path, "/") {
		return q, badRequest("a request needs a method and a path that starts with a slash", "for example, GET and /admin")
	}
	q.Path, _, _ = strings.Cut(q.Path, "?") // rules do not see the query

	if text := v.Get("source"); text != "" {
		source, err := netip.ParseAddr(text)
		if err != nil {
			return q, badRequest(fmt.Sprintf("source %q isn't an IP address", text), "for example, 10.1.2.3")
		}
		q.Source = source.Unmap().WithZone("")
	}

	if text := v.Get("at"); text != "" {
		q.At, err = time.Parse(time.RFC3339, text)
		if err != nil || q.At.Year() < 1970 || q.At.Year() > 2200 {
			return q, badRequest(fmt.Sprintf("at %q isn't a time between "+
				"1970 and 2200", text), "for example, 2030-03-12T15:00:00Z")
		}
	}
	return q, nil
}

// tryReload does without answer, because settings can be longer than other bodies.
func (s *Server) tryReload(w http.ResponseWriter, r *http.Request) {
	trial, err := s.cfg.Explainer.TryReload(r.Context(), http.MaxBytesReader(w, r.Body, maxSettings))
	if err != nil {
		writeError(w, err)
		return
	}
	write(w, http.StatusOK, trial)
}

func (s *Server) lastCuts(*http.Request) (any, error) {
	if cuts := s.cfg.Explainer.LastCuts(); cuts != nil {
		return cuts, nil
	}
	return nil, &api.Error{Code: api.CodeNotFound, Message: "this process hasn't completed a reload"}
}
