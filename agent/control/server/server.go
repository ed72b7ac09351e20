// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/config/settings"
)

// Limits on callers, because even scripts of root can have bugs.
const (
	headerTimeout = 5 * time.Second
	readTimeout   = 10 * time.Second
	writeTimeout  = 30 * time.Second // for one batch of a stream
	idleTimeout   = 2 * time.Minute
	actTimeout    = time.Minute // for a kill or the creation of a session
	drainTimeout  = actTimeout + 5*time.Second
	maxBody       = 1 << 20 // bytes
)

// Config of a Server.
type Config struct {
	View   View
	Places Places
	Events *Events
	Search Search
	// Fanout reaches the other nodes for their connections, and answers their questions about those of this one.
	Fanout *fanout.Fanout

	Actor   Actor
	Locks   Locks
	Grants  Grants
	Work    Work
	Streams Streams

	Node      Node
	Explainer Explainer
	Trials    Trials
	// Cluster and Connectors are nil if this node is in no cluster.
	Cluster    Cluster
	Connectors Connectors

	Settings *settings.Live
	Recorder Recorder
	Metrics  http.Handler // serves GET /metrics
	Log      *slog.Logger
}

// Server serves the operators' API.
type Server struct {
	cfg  Config
	mux  *http.ServeMux
	node func() string // returns the name of this node
}

// New returns a Server.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg}
	s.node = sync.OnceValue(func() string { return cfg.View.Status().Node }) // a status looks at all sessions
	s.mux = s.routes()
	askAboutConnections.Handle(cfg.Fanout, s.answerConnections)

	// Package json examines a type at its first use, which would take a sixth of the time until a kill shuts the gate.
	_ = json.Unmarshal([]byte(`{"subject": ""}`), new(api.KillRequest))
	return s
}

// AsRoot returns the handler for callers that are known to be root.
func (s *Server) AsRoot() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, withCaller(r, root)) })
}

// Serve serves the API on a Unix socket that only root can open, until ctx is done. Streams end then, but requests that are under way
// are completed. Serve closes ln. Handler is AsRoot, or leads to it.
func (s *Server) Serve(ctx context.Context, ln net.Listener, handler http.Handler) error {
	streams, endStreams := context.WithCancel(context.WithoutCancel(ctx))
	defer endStreams()
	srv := &http.Server{
		Handler:           s.admit(handler),
		BaseContext:       func(net.Listener) context.Context { return streams },
		ConnContext:       withPeer,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       readTimeout,
		IdleTimeout:       idleTimeout,
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelWarn),
	}
	drained := make(chan error, 1)
	served := make(chan struct{})
	go func() {
		select {
		case <-ctx.Done():
		case <-served:
		}
		endStreams()
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
		defer cancel()
		drained <- srv.Shutdown(grace)
	}()
	err := srv.Serve(ln)
	close(served)
	drainErr := <-drained
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve control socket: %w", err)
	}
	if drainErr != nil {
		_ = srv.Close() // the callers do not read their answers
	}
	return nil
}

// unlessElsewhere returns err. But if err says that a session is unknown, and a member that does not answer may have it,
// it returns an error that says so.
func (s *Server) unlessElsewhere(err error) error {
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != api.CodeNotFound || s.cfg.Cluster == nil {
		return err
	}
	for _, n := range s.cfg.Cluster.Nodes().Nodes {
		if n.State != api.NodeAlive && n.State != api.NodeRemoved {
			return &api.Error{Code: api.CodeUnavailable,
				Message: fmt.Sprintf("%v on this node; %s is unreachable and may have it", err, n.Name),
				Hint:    "kill by --subject, which will also reach that node when it recovers; see: curfew nodes"}
		}
	}
	return err
}
