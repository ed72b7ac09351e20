// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
)

// maxProgram is the longest name of a program in an api.KeepRequest, in bytes. No path on Linux is longer.
const maxProgram = 4096

// processes lists what people have started through SSH. The parameters are the fields of api.ProcessQuery.
func (s *Server) processes(r *http.Request) (any, error) {
	revoked, err := parseSwitch("revoked", r.FormValue("revoked"))
	if err != nil {
		return nil, err
	}

	q := api.ProcessQuery{Subject: r.FormValue("subject"), Revoked: revoked}
	q.Service, q.Node, err = s.placeOf(r.FormValue("service"), r.FormValue("node"))
	if err != nil {
		return nil, err
	}
	list, err := s.cfg.Work.Processes(r.Context(), q)
	list.Processes = orEmpty(list.Processes)
	if wantsReport(r) {
		return killreport.DescribeList(list), err
	}
	return list, err
}

func (s *Server) keep(r *http.Request) (any, error) {
	var req api.KeepRequest
	if err := readJSON(r, &req); err != nil {
		return nil, err
	}

	if req.PID <= 0 || req.Program == "" || len(req.Program) > maxProgram {
		return nil, badRequest("expected a process ID and a program name", "see: curfew keep --help")
	}
	return struct{}{}, s.cfg.Work.Keep(r.Context(), req, callerOf(r).Caller)
}
