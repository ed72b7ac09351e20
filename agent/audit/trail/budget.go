// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"errors"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// class divides records by who can cause them. Each class has a budget of its own, so none can push out another.
// The numbers are in messages and in the head file.
type class uint8

const (
	classSession    class = iota // sign-ins, grants, and ends of sessions and of their processes
	classAdmin                   // what administrators do, and gaps
	classConnection              // connections and their ends
	classRefusal                 // of known users
	classStranger                // other refusals
	classSignature               // of certificates; only the privileged process writes these
	classes
)

// budgets has the share of each class in Config.MaxSize.
//
// An essential class is free while the trail is below MaxSize, and uses its share beyond that size. The other classes
// always use their shares, and stop at MaxSize. So even a hostile proxy process, which can name any class, gets no
// more than MaxSize and the essential shares.
var budgets = [classes]struct {
	name      string
	share     float64
	essential bool
}{
	classSession:    {"sign-ins and session terminations", 0.40, true},
	classAdmin:      {"administrator actions", 0.10, true},
	classConnection: {"connections", 0.60, false},
	classRefusal:    {"refusals of users", 0.05, false},
	classStranger:   {"refusals of unknown clients", 0.10, false},
	classSignature:  {"certificates", 0.20, false},
}

// burst is the part of a share that can be used at once. The rest becomes available evenly over Config.Keep. So a
// flood costs records only while it lasts.
const burst = 0.1

// ErrFull means that a record was refused because the disk or the trail is full.
var ErrFull = errors.New("the audit log is full")

var errBudget = errors.New(phrase.OverBudget)

func classOf(r *api.AuditRecord) class {
	switch r.Action {
	case api.AuditSignIn, api.AuditEnd, api.AuditProcesses:
		return classSession
	case api.AuditOrder:
		if session.Reason(r.Reason) == session.ReasonLogout { // any user can cause these
			return classSession
		}
	case api.AuditGrant, api.AuditRevoke:
		if !r.ByAdmin { // givers and takers are no administrators
			return classSession
		}
	case api.AuditConnection, api.AuditClose, api.AuditKeepActive, api.AuditStatement, api.AuditRequest:
		return classConnection
	case api.AuditRefusal:
		if r.Session.IsZero() && r.Subject == "" && r.By == "" {
			return classStranger
		}
		return classRefusal
	}
	return classAdmin
}

// limits are the parts of a Config that can change.
type limits struct {
	keep    time.Duration
	maxSize int64
}

// segmentAge is how long a file gets new records. A record can outlast keep by that time.
func (l limits) segmentAge() time.Duration { return min(24*time.Hour, l.keep/32) }

// usage is a leaky bucket for each class.
type usage struct {
	At    time.Time      `json:"at"`
	Bytes [classes]int64 `json:"bytes"`
}

// leakStep keeps rounding to whole bytes from eating up what leaks.
const leakStep = time.Minute

// leak makes room in the buckets for the time that has passed.
func (u *usage) leak(now time.Time, l limits) {
	passed := now.Sub(u.At)
	if passed.Abs() < leakStep {
		return
	}
	part := min(1, max(0, passed.Seconds())/(l.keep.Seconds()+l.segmentAge().Seconds()))
	for c := range u.Bytes {
		share := budgets[c].share * float64(l.maxSize)
		used := min(float64(u.Bytes[c]), burst*share) // the limit may be lower than it was
		u.Bytes[c] = max(0, int64(used-(1-burst)*share*part))
	}
	u.At = now
}

// take accounts for a line of n bytes in a trail that has size bytes. It returns an error if the line has no room.
func (u *usage) take(c class, n, size int64, l limits) error {
	b, full := budgets[c], size+n > l.maxSize
	switch {
	case b.essential && !full:
		return nil
	case !b.essential && full, !u.add(c, n, l):
		return fmt.Errorf("%w: %s have %w", ErrFull, b.name, errBudget)
	}
	return nil
}

// add adds n bytes to the bucket of a class, and reports whether they had room.
func (u *usage) add(c class, n int64, l limits) bool {
	if float64(u.Bytes[c]+n) > burst*budgets[c].share*float64(l.maxSize) {
		return false
	}
	u.Bytes[c] += n
	return true
}

// isHalfUsed reports whether the bucket of a class is at least half full at a time.
func (u *usage) isHalfUsed(c class, now time.Time, l limits) bool {
	u.leak(now, l)
	return float64(u.Bytes[c]) >= burst*budgets[c].share*float64(l.maxSize)/2
}
