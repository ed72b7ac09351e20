// SPDX-License-Identifier: Apache-2.0

package top

import (
	"context"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

type listingAgent struct{ *agent }

func (listingAgent) Services(context.Context) ([]api.ServiceInfo, error) {
	return []api.ServiceInfo{{Name: "ssh.db1", Nodes: []string{"db1"}}, {Name: "wiki", Nodes: []string{"gw1", "gw2"}}}, nil
}

func TestServicesOfAllNodes(t *testing.T) {
	a := listingAgent{newAgent()}
	s := newScreen(t, a.agent, false)
	s.Agent = a
	s.press("6")
	s.check(t, "the list", "ssh.db1", "gw1, gw2")
	s.press("/", "g", "w", "2", "enter")
	s.check(t, "the search", "wiki", "1 match")
}
