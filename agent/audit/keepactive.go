// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"fmt"
	"net/netip"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// reasonKeepActive means that the configuration doesn't allow --keep-active.
//
// It is the reason in the records of KeepActiveRefused.
const reasonKeepActive = "keep-active-forbidden"

// KeptActive records a request that has kept a session active. Program is what the client claims to run.
func (r *Recorder) KeptActive(s *session.Session, service string, source netip.AddrPort, program string) {
	record := api.AuditRecord{Action: api.AuditKeepActive, Session: s.ID, Service: service, Source: source,
		Message: fmt.Sprintf("for the program %.64q", program)}
	r.addRepeated(namesOf(&s.Identity).record(record), occurrence{})
}

// KeepActiveRefused records that the configuration forbids such a request.
func (r *Recorder) KeepActiveRefused(s *session.Session, service string, source netip.AddrPort, why error) {
	record := api.AuditRecord{Action: api.AuditRefusal, Session: s.ID, Service: service, Source: source,
		Reason: reasonKeepActive, Message: why.Error()}
	r.addRepeated(namesOf(&s.Identity).record(record), occurrence{})
}
