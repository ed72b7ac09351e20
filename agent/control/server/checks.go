// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"
)

func (s *Server) checks(r *http.Request) (any, error) {
	return orEmpty(s.cfg.Node.Checks(r.Context())), nil
}
