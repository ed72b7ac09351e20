// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"net/netip"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/proxy"
)

// maxMethod is how many bytes of a request's method are recorded.
const maxMethod = 32

// variantRequest marks the refusals of requests. They cost a user no connection, so their series ignore the address.
const variantRequest = "request"

// RequestRefused records that policy has refused one request to a web application. The path has no query. Its
// connection stays open, so the metrics and the events do not count it. The refusal must have a session and an error.
func (r *Recorder) RequestRefused(c proxy.Refused, method, path string) {
	why := strings.TrimPrefix(c.Err.Error(), string(c.Reason)+": ")
	message := describeRequest(method, path) + ": " + listing.Excerpt(why, maxMessage)

	record := api.AuditRecord{Action: api.AuditRefusal, Session: c.Session.ID, Service: c.Service, Source: c.Source,
		Reason: string(c.Reason), Message: message, Decision: c.Decision}
	r.addRepeated(namesOf(&c.Session.Identity).record(record), occurrence{variant: variantRequest})
}

// RequestGranted records a request that policy has allowed only because of some grants. The path has no query. The
// record of its connection is not enough, because that can be older than the grants.
func (r *Recorder) RequestGranted(s *session.Session, service string, source netip.AddrPort, method, path string,
	grants []string) {
	record := api.AuditRecord{Action: api.AuditRequest, Session: s.ID, Service: service, Source: source,
		Message: describeRequest(method, path), Grants: &grants}
	r.addRepeated(namesOf(&s.Identity).record(record), occurrence{})
}

func describeRequest(method, path string) string {
	if i := strings.IndexAny(path, ";#"); i >= 0 { // what follows can be a secret, as in ;jsessionid=
		path = path[:i+1] + "..."
	}
	return listing.Excerpt(method, maxMethod) + " " + listing.Excerpt(path, maxMessage)
}
