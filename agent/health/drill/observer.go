// SPDX-License-Identifier: Apache-2.0

//go:build linux

package drill

import (
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// Observer stands before the recorder of the audit trail, the events and the metrics. It gives what is about a drill
// to the Participant instead, because a drill has one record of its own. It implements handover.Observer.
type Observer struct {
	Recorder    *audit.Recorder
	Participant *Participant
}

// Refused implements proxy.Observer.
func (o Observer) Refused(r proxy.Refused) {
	if r.Service != session.DrillService {
		o.Recorder.Refused(r)
		return
	}

	if r.Session == nil {
		return
	}
	if own := o.Participant.find(r.Session.ID); own != nil {
		offer(own.refusal, r.Err)
	}
}

// Relayed implements proxy.Observer.
func (o Observer) Relayed(r proxy.Relayed) {
	if r.Connection.Service != session.DrillService {
		o.Recorder.Relayed(r)
	}
}

// Adopted implements handover.Observer.
func (o Observer) Adopted(c *session.Connection) {
	if c.Service != session.DrillService {
		o.Recorder.Adopted(c)
	}
}

// ConnectionClosed implements terminator.Observer.
func (o Observer) ConnectionClosed(c *session.Connection, reason session.Reason, err error, ended *session.End) {
	if c.Service != session.DrillService {
		o.Recorder.ConnectionClosed(c, reason, err, ended)
	}
}

// SessionEnded implements terminator.Observer.
func (o Observer) SessionEnded(out terminator.Outcome) {
	if out.Ending.Session.Method != session.MethodDrill {
		o.Recorder.SessionEnded(out)
		return
	}

	if own := o.Participant.find(out.Ending.Session.ID); own != nil {
		offer(own.outcome, out)
	}
}

// offer fills a channel that has room for one, unless it is full.
func offer[T any](c chan T, value T) {
	select {
	case c <- value:
	default:
	}
}
