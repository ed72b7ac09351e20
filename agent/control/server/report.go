// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"

	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
)

// The dashboard shows the same words about orders and processes as the command line. It asks for them with this header.
// It gets the report of an order in place of the result, and the texts about processes as further fields of an answer.
// The header is no part of the API: the page always comes from the same program.
const headerReport = "X-Curfew-Report"

func wantsReport(r *http.Request) bool { return r.Header.Get(headerReport) != "" }

// reportKill returns the response to a kill for the dashboard. Caller may be nil.
func (s *Server) reportKill(k killreport.Kill, caller *session.Identity) any {
	if k.Request.DryRun { // the dialog has its own words for the sessions and connections that would end
		return struct {
			killreport.KillResult
			affected
			Unseen string `json:"unseen,omitempty"`
		}{killreport.DescribeDryRun(k.Result), s.affectedBy(k, caller), killreport.Unseen(k.Result)}
	}
	return k.ReportWithLock()
}

// maxAffected is how many users a preview names.
const maxAffected = 5

// affected says whose sessions a kill would end.
type affected struct {
	Users          []session.Identity `json:"users,omitempty"` // the names of the first maxAffected
	UserCount      int                `json:"user_count,omitempty"`
	IncludesCaller bool               `json:"includes_caller,omitempty"`
}

func (s *Server) affectedBy(dryRun killreport.Kill, caller *session.Identity) (a affected) {
	matched := map[session.ID]bool{}
	for _, id := range dryRun.Result.Sessions {
		matched[id] = true
	}
	if len(matched) == 0 {
		return a
	}

	type userID struct{ issuer, subject string }
	seen := map[userID]bool{}
	for _, info := range s.cfg.View.Sessions(dryRun.Request.Session) {
		user := userID{info.Identity.Issuer, info.Identity.Subject}
		if !matched[info.ID] || seen[user] {
			continue
		}

		seen[user] = true
		if len(a.Users) < maxAffected {
			a.Users = append(a.Users, info.Identity.Names())
		}
	}

	a.UserCount = len(seen)
	a.IncludesCaller = caller != nil && seen[userID{caller.Issuer, caller.Subject}]
	return a
}
