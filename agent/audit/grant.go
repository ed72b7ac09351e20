// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// maxServicesOfGrant limits api.AuditRecord.Services.
const maxServicesOfGrant = 100

// Granted records a grant. It returns when the record is on the disk, with an error if it is not.
func (r *Recorder) Granted(res api.GrantResult, by api.Caller) error {
	g := res.Grant
	record := api.AuditRecord{Action: api.AuditGrant, Reason: g.Reason, Grant: &g,
		Message: fmt.Sprintf("%s (%s) until %s", g.Name, g.ID, g.Until.Format(time.RFC3339))}
	if err := r.writeGrantRecord(record, res.Services, by); err != nil {
		return err // then nobody gets it
	}

	r.announceGrant(api.EventGrant, record, by)
	return nil
}

// Revoked is Granted for a revocation.
func (r *Recorder) Revoked(res api.RevokeResult, by api.Caller, reason string) error {
	g := res.Grant
	verdict := brief(*res.Result.Verdict)
	record := api.AuditRecord{Action: api.AuditRevoke, Reason: reason, Grant: &g, Verdict: verdict,
		Message: fmt.Sprintf("%s (%s): %s, %s", g.Name, g.ID, res.Ended(), res.Result.Totals().Describe(*verdict))}
	if statements := res.Result.Statements(); statements.Cancelled+statements.MayRun > 0 {
		record.Message += "; " + statements.String()
	}

	r.announceGrant(api.EventRevoke, record, by)
	return r.writeGrantRecord(record, res.Services, by)
}

func (r *Recorder) writeGrantRecord(record api.AuditRecord, services []string, by api.Caller) error {
	if len(services) > 0 {
		record.Services = new(services[:min(len(services), maxServicesOfGrant)])
	}
	record.By = by.Name
	record.Source = by.Source
	return r.addNow([]api.AuditRecord{r.dated(namesOf(&record.Grant.User).record(record))})
}

func (r *Recorder) announceGrant(event string, record api.AuditRecord, by api.Caller) {
	holder := &record.Grant.User
	r.Log.Info(record.Action, "by", by.Name, "subject", holder.Subject, "grant", record.Message, "reason", record.Reason)
	r.Publish(namesOf(holder).event(api.Event{Type: event, By: by.Name, Source: by.Source, Detail: record.Message}))
}
