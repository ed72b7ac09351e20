// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
)

// reportTimeout limits how long a silent agent delays the message for the user.
const reportTimeout = 2 * time.Second

// ReportRefusal tells the agent that the user has asked for a service, if err says that the catalog does not allow it.
// No connection is made then, so the audit trail would otherwise have no record of the attempt.
func (a *Agent) ReportRefusal(ctx context.Context, service string, err error) {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || (e.Code != api.CodeNotFound && e.Code != api.CodeStepUp) {
		return
	}

	signedIn, err := a.SignedIn()
	if err != nil {
		return
	}
	defer signedIn.http.CloseIdleConnections()

	ctx, cancel := stall.WithHTTPTimeout(ctx, reportTimeout)
	defer cancel()
	report := api.RefusalReport{Service: service}
	_ = signedIn.do(ctx, http.MethodPost, api.PathRefusal, report, &struct{}{}) // the user gets the refusal either way
}
