// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
)

// ownService finds a service of this node by a name that a client uses, such as db or ssh.db1. It also returns the
// name under which policy knows it. The service is nil if there is none.
func (r *runtimeConfig) ownService(requested string) (_ *config.Service, name string) {
	name, node := api.SplitService(requested)
	i := slices.IndexFunc(r.Services, func(s config.Service) bool { return s.Name == name })
	switch {
	case i < 0:
		return nil, ""
	case r.Services[i].Connectors != nil: // policy refuses an unknown connector
		return &r.Services[i], api.ServiceAt(name, node)
	case node != "" && !strings.EqualFold(node, r.Name):
		return nil, ""
	}
	return &r.Services[i], name
}
