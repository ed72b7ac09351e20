// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
)

// Limits of tokens.
const (
	defaultTokenTTL = time.Hour
	maxTokenTTL     = 7 * 24 * time.Hour
	maxTokenUses    = 1000
)

// inCluster returns a handler that refuses requests if this node is in no cluster.
func (s *Server) inCluster(serve handler) handler {
	if s.cfg.Cluster != nil {
		return serve
	}
	return noCluster
}

func noCluster(*http.Request) (any, error) {
	return nil, &api.Error{Code: api.CodeUnavailable, Message: "this node isn't in a cluster",
		Hint: "set cluster: {listen: 0.0.0.0:7946} in the configuration and restart the agent; " +
			"then create a cluster with `curfew cluster init`, or join one with: curfew agent --join TOKEN"}
}

func (s *Server) nodes(*http.Request) (any, error) { return s.sortedNodes(), nil }

// sortedNodes lists the nodes by name, this one first.
func (s *Server) sortedNodes() api.ClusterInfo {
	info := s.cfg.Cluster.Nodes()
	slices.SortFunc(info.Nodes, func(a, b api.NodeInfo) int {
		switch {
		case a.Self != b.Self && a.Self:
			return -1
		case a.Self != b.Self:
			return 1
		}
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.State, b.State))
	})
	return info
}

func (s *Server) token(r *http.Request) (any, error) {
	var req api.TokenRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}
	req.TTL, req.Uses = cmp.Or(req.TTL, api.Seconds(defaultTokenTTL)), cmp.Or(req.Uses, 1)
	if req.TTL < 0 || req.TTL.Duration() > maxTokenTTL || req.Uses < 0 || req.Uses > maxTokenUses {
		return nil, badRequest("a token is limited to one week and 1000 nodes", "create another one when you need it")
	}
	return s.cfg.Cluster.Token(r.Context(), req, callerOf(r).Caller)
}

func (s *Server) changeCluster(r *http.Request) (any, error) {
	var req api.ClusterChange
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}

	changes := 0
	for _, requested := range []bool{req.Remove != "", req.Promote != "", req.Stopped != "", req.Reset, req.Init} {
		if requested {
			changes++
		}
	}
	if changes != 1 {
		return nil, badRequest("expected exactly one change",
			"specify a node to remove, promote, or confirm as stopped, or request a reset")
	}
	if req.Remove != "" || req.Reset {
		return s.remove(r, req)
	}
	if err := s.cfg.Cluster.Change(r.Context(), req, callerOf(r).Caller); err != nil {
		return nil, err
	}
	return s.nodes(r)
}

func (s *Server) remove(r *http.Request, req api.ClusterChange) (any, error) {
	res, err := s.cfg.Cluster.Remove(r.Context(), req, callerOf(r).Caller)
	if err != nil {
		return nil, err
	}

	info := s.sortedNodes()
	info.Verdict = res.Verdict
	info.Running = res.Running
	return judged(info, res.Verdict, killreport.RemovalDoubt), nil
}
