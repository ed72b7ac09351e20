// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// LockChanged records api.AuditLock or api.AuditUnlock. It returns when the record is on the disk, with an error if it
// is not.
func (r *Recorder) LockChanged(action string, l api.Lock, nodes []api.KilledNode, by api.Caller, reason string) error {
	return r.addNow([]api.AuditRecord{{Time: time.Now(), Node: r.Node, Action: action, By: by.Name, Source: by.Source, Reason: reason, Subject: l.Subject}})
}
