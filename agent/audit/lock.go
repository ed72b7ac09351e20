// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"cmp"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// LockChanged records api.AuditLock or api.AuditUnlock. It returns when the record is on the disk, with an error if it
// is not.
func (r *Recorder) LockChanged(action string, l api.Lock, nodes []api.KilledNode, by api.Caller, reason string) error {
	var user names
	if len(l.Users) == 1 {
		u := l.Users[0]
		user = namesOf(&session.Identity{Issuer: u.Issuer, Subject: u.Subject, UserName: u.UserName, Email: u.Email})
	}
	l.Users = l.Users[:min(len(l.Users), maxPerRecord)]
	changed := &api.AuditedLock{Lock: l}
	for _, n := range nodes {
		if n.State == api.KillPassed {
			changed.Passed = append(changed.Passed, n.Name)
		}
		if n.State == api.KillSilent || n.State == api.KillSent || n.State == api.KillUnstored || n.Outdated {
			changed.Unconfirmed = append(changed.Unconfirmed, n.Name)
		}
	}
	event, detail := api.EventUnlock, "lock "+l.ID+" on "+l.Target()
	if action == api.AuditLock {
		if event = api.EventLock; !l.Expires.IsZero() {
			detail += " until " + l.Expires.UTC().Format(time.RFC3339)
		}
	}
	if len(changed.Unconfirmed) > 0 {
		detail += ", NOT CONFIRMED by " + strings.Join(changed.Unconfirmed, ", ")
	}
	if len(changed.Passed) > 0 {
		detail += "; passed over: " + strings.Join(changed.Passed, ", ")
	}
	err := r.addNow([]api.AuditRecord{r.dated(user.record(api.AuditRecord{
		Action: action, By: by.Name, Source: by.Source, Reason: reason, Message: detail, Lock: changed}))})
	r.Log.Warn(action, "by", by.Name, "lock", l.ID, "on", l.Target(), "reason", reason, "unconfirmed", changed.Unconfirmed)
	user.subject = cmp.Or(user.subject, l.Subject)
	r.Publish(user.event(api.Event{Type: event, By: by.Name, Source: by.Source, Detail: detail}))
	return err
}
