// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"context"
	"fmt"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// checkTLS shows whether the traffic to a database without upstream_tls is encrypted. The service works either way, so
// no result is a failure.
func (d *Doctor) checkTLS(ctx context.Context, s *config.Service) []api.Check {
	trial, err := d.Relay.TryTLS(ctx, s.Name)
	c := api.Check{Name: "encryption " + s.Name, OK: true}

	switch {
	case err != nil: // the check of the upstream reports a server that is down
		c.Untested = true
		c.Detail = "not checked: " + err.Error()
	case trial == nil:
		return nil
	case trial.Refusal != nil:
		c.Detail = fmt.Sprintf("unencrypted: %v", trial.Refusal)
		c.Hint = "enable TLS 1.2 or later on the server, and add upstream_tls"
	case trial.Fallbacks > 0:
		c.Detail = fmt.Sprintf("partly unencrypted: the server only accepted %s without TLS",
			listing.Count(int(trial.Fallbacks), "login"))
		c.Hint = "change the server's rules to accept these users over TLS, and add upstream_tls"
	default:
		c.Detail = "TLS, but the server's certificate isn't checked"
		c.Hint = "to check it, add upstream_tls"
	}
	return []api.Check{c}
}
