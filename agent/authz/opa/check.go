// SPDX-License-Identifier: Apache-2.0

package opa

import (
	"bytes"
	"context"
	"net/netip"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
)

// Check returns why the engine of a service does not work, or nil. The last request to the engine decides. If there was
// none since these engines took the place of before, Check asks about a session without an identity. That counts nowhere.
func (es *Engines) Check(ctx context.Context, service string, before *Engines) error {
	e := es.engineOf(service)
	if e.health.known() || es == before {
		return es.Failure(service)
	}

	q := Question{Service: servicename.Plain(service), Source: netip.MustParseAddrPort("127.0.0.1:0")}
	if e.perRequest {
		q.Request = &Request{Method: "GET", Path: "/"}
	}
	_, err := es.Trial(ctx, es.clock, nil).engineOf(service).ask(es.input(q), false)

	// A wrong path gives no decision, and so does a policy without a default. Only a change makes that suspicious.
	if outcomeOf(answer{}, err) == OutcomeUndefined && e.sameAs(before.engineOf(service)) {
		return nil
	}
	return err
}

// sameAs reports whether two engines are reached in the same way. Other may be nil.
func (e *engine) sameAs(other *engine) bool {
	return other != nil && e.url == other.url && e.token == other.token && bytes.Equal(e.ca, other.ca)
}
