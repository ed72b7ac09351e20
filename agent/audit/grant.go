// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// maxServicesOfGrant limits api.AuditRecord.Services.
const maxServicesOfGrant = 100

// Granted records a grant. It returns when the record is on the disk, with an error if it is not.
func (r *Recorder) Granted(res api.GrantResult, by api.Caller) error {
	g := res.Grant
	record := r.grantRecord(api.AuditGrant, g, res.Services, by)
	record.Reason = g.Reason
	record.Message = fmt.Sprintf("%s (%s) until %s", g.Name, g.ID, g.Until.Format(time.RFC3339))

	err := r.addNow([]api.AuditRecord{record})
	if errors.Is(err, context.DeadlineExceeded) { // the record can still reach the disk
		correction := r.grantRecord(api.AuditRevoke, g, res.Services, by)
		correction.Message = fmt.Sprintf("%s (%s) wasn't given because the audit log was too slow", g.Name, g.ID)
		r.write(correction)
	}
	if err != nil {
		return err // then nobody gets it
	}

	r.announceGrant(api.EventGrant, record, by)
	return nil
}

// Revoked is Granted for a revocation. Each grant gets a record, with the result of the whole order.
func (r *Recorder) Revoked(res api.RevokeResult, by api.Caller, reason string) error {
	grants := append(slices.Clone(res.Older), res.Grant)
	verdict := brief(*res.Result.Verdict)

	message := fmt.Sprintf("%s: %s, %s", nameWithIDs(grants), res.Ended(), res.Result.Totals().Describe(*verdict))
	if statements := res.Result.Statements(); statements.Cancelled+statements.MayRun > 0 {
		message += "; " + statements.String()
	}
	if last, found := res.LastRemaining(); found {
		message += fmt.Sprintf("; but access continues until %s through %s",
			last.Until.Format(time.RFC3339), nameWithIDs(res.Remaining))
	}

	var records []api.AuditRecord
	for _, g := range grants {
		record := r.grantRecord(api.AuditRevoke, g, res.Services, by)
		record.Reason = reason
		record.Verdict = verdict
		record.Message = message
		records = append(records, record)
	}

	r.announceGrant(api.EventRevoke, records[0], by)
	return r.addNow(records)
}

// nameWithIDs describes one or more grants of the same name.
func nameWithIDs(grants []api.Grant) string {
	var ids []string
	for _, g := range grants {
		ids = append(ids, g.ID)
	}
	return fmt.Sprintf("%s (%s)", grants[0].Name, strings.Join(ids, ", "))
}

func (r *Recorder) grantRecord(action string, g api.Grant, services []string, by api.Caller) api.AuditRecord {
	record := api.AuditRecord{Action: action, Grant: &g, By: by.Name, Source: by.Source, ByAdmin: by.May(api.AdminKill)}
	if len(services) > 0 {
		record.Services = new(services[:min(len(services), maxServicesOfGrant)])
	}
	return r.dated(namesOf(&g.User).record(record))
}

func (r *Recorder) announceGrant(event string, record api.AuditRecord, by api.Caller) {
	holder := &record.Grant.User
	r.Log.Info(record.Action, "by", by.Name, "subject", holder.Subject, "grant", record.Message, "reason", record.Reason)
	r.Publish(namesOf(holder).event(api.Event{Type: event, By: by.Name, Source: by.Source, Detail: record.Message}))
}
