// SPDX-License-Identifier: Apache-2.0

package control

// Explainer says why users may connect, or may not.
type Explainer interface{}

func (s *Server) explainRoutes() map[string]route { return nil }
