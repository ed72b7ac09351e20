// SPDX-License-Identifier: Apache-2.0

package control

// Search reads the audit trails of all nodes.
type Search interface{}

func (s *Server) searchRoutes() map[string]route { return nil }
