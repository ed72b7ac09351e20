// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"

	"github.com/curfew-proxy/curfew/internal/report/killreport"
)

func (s *Server) drill(r *http.Request) (any, error) {
	if err := readJSON(r, &struct{}{}); err != nil {
		return nil, err
	}
	res, err := s.cfg.Node.Drill(r.Context(), callerOf(r).Caller)
	if wantsReport(r) {
		return res, err
	}
	return judged(res, &res.Verdict, killreport.DrillDoubt), err
}
