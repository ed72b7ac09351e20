// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
)

// Connectors shows, admits and removes the connectors of the cluster. Its errors are like those of an Actor.
// Implementations are safe for concurrent use.
type Connectors interface {
	List() []api.ConnectorInfo
	Token(req api.ConnectorTokenRequest, by api.Caller) (api.ConnectorTokenResult, error)
	// Revoke returns when every member that answers has ended the connections of a removed connector.
	Revoke(req api.ConnectorRevocation, by api.Caller) (api.ConnectorRevocationResult, error)
}

func (s *Server) withConnectors(serve handler) handler {
	if s.cfg.Connectors == nil {
		return noCluster
	}
	return serve
}

func (s *Server) connectors(*http.Request) (any, error) { return orEmpty(s.cfg.Connectors.List()), nil }

func (s *Server) connectorToken(r *http.Request) (any, error) {
	var req api.ConnectorTokenRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}
	return s.cfg.Connectors.Token(req, callerOf(r).Caller)
}

func (s *Server) revokeConnector(r *http.Request) (any, error) {
	var req api.ConnectorRevocation
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}

	res, err := s.cfg.Connectors.Revoke(req, callerOf(r).Caller)
	return judged(res, res.Verdict, killreport.RemovalDoubt), err
}
