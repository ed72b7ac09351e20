// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
)

// In the loads with a connector, the upstream's host dials out: with curfew connector, or with ssh -R.

const connectorName = "far"

// serviceName returns the name of the service for clients.
func (s setup) serviceName() string {
	if s.connector {
		return api.ServiceAt(service, connectorName)
	}
	return service
}

// wayToUpstream returns the service's key that says how it is reached, and the configuration that this needs.
func (s setup) wayToUpstream(addr string) (key, config string) {
	if s.connector {
		return "connectors: {}", fmt.Sprintf("cluster: {listen: %q}\n", addr)
	}
	return fmt.Sprintf("listen: [%q]", addr), ""
}

// startConnector starts a connector, and waits until the agent has it.
func startConnector(ctx context.Context, s setup, operator *control.Client, t *target) error {
	made, err := operator.ConnectorToken(ctx, api.ConnectorTokenRequest{Name: connectorName})
	if err != nil {
		return err
	}
	p, err := t.launch(ctx, s.dir, exec.Command(s.program, "connector", "--join", made.Token, "--allow", s.upstream,
		"--state", filepath.Join(s.dir, "connector")))
	if err != nil {
		return err
	}
	return p.waitFor(ctx, func() error {
		list, err := operator.Connectors(ctx)
		if len(list) == 0 || len(list[0].Nodes) == 0 {
			return errors.Join(errors.New("the connector is away"), err)
		}
		return nil
	})
}
