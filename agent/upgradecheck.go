// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// nodesTimeout limits the wait for the running agent's list of nodes. That agent asks the others first.
const nodesTimeout = 20 * time.Second

// checkMajority refuses an upgrade after which this node would suspend services that it's serving now. It asks the
// running agent, because only that one knows which nodes respond.
func checkMajority(controlSocket string, next *config.Config) error {
	nextSettings := &settings.Proxy{Config: next}
	if !next.Cluster.Enabled() || !settings.NewLive(nextSettings).HasStrict(nextSettings, true) {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), nodesTimeout)
	defer cancel()
	info, err := control.NewClient(controlSocket).Nodes(ctx)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeUnavailable {
		return nil // the cluster section is new, and only takes effect after a restart
	}
	if err != nil {
		return fmt.Errorf("couldn't check that this node keeps its majority: %w; try again, or restart the agent", err)
	}
	return keepsMajority(info)
}

// keepsMajority returns an error if the running agent counts on a majority that this program wouldn't accept.
func keepsMajority(info api.ClusterInfo) error {
	// An upgrade takes nothing away from a node that is already refusing, and may be the fix for it.
	if !info.Ready || !info.Majority {
		return nil
	}

	running := 0
	var absent []string
	for _, node := range info.Nodes {
		switch node.State {
		case api.NodeRemoved:
		case api.NodeAlive, api.NodeSuspect: // a node is suspect for a moment during its own upgrade
			running++
		default:
			absent = append(absent, node.Name)
		}
	}

	total := running + len(absent)
	if !quorum.IsShort(running, total) {
		return nil
	}
	remedy := "start or remove " + strings.Join(absent, ", ") + ", then upgrade again"
	if info.LostHint != "" {
		remedy += "; " + info.LostHint
	}
	return fmt.Errorf("the upgrade would suspend this node's strict services, which need a majority of all nodes, "+
		"including stopped ones (running: %d of %d): %s", running, total, display.Clean(remedy))
}
