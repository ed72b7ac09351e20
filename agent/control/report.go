// SPDX-License-Identifier: Apache-2.0

package control

import (
	"net/http"

	"github.com/curfew-proxy/curfew/internal/report/orderreport"
	"github.com/curfew-proxy/curfew/internal/report/proclist"
)

// The dashboard shows the same words about orders and processes as the command line. It asks for them with this header.
// It gets the report of an order in place of the result, and the texts about processes as further fields of an answer.
// The header is no part of the API: the page always comes from the same program.
const headerReport = "X-Curfew-Report"

func wantsReport(r *http.Request) bool { return r.Header.Get(headerReport) != "" }

// reportKill returns the response to a kill for the dashboard.
func reportKill(k orderreport.Kill) any {
	if k.Request.DryRun { // the dialog has its own words for the sessions and connections that would end
		return struct {
			proclist.KillResult
			Unseen string `json:"unseen,omitempty"`
		}{proclist.DescribeDryRun(k.Result), orderreport.Unseen(k.Result)}
	}
	return k.ReportWithLock()
}
