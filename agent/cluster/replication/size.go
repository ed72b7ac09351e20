// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Nodes of all releases refuse a record over maxRecord. A session that cannot be sent must not live: other nodes would
// keep its earlier groups, or not know it at all.

// errTooLarge is the text for a session that does not fit into a record.
var errTooLarge = fmt.Errorf("the user's groups exceed the %d KiB limit for a session in a cluster",
	maxRecord>>10)

// CheckSize returns an error if other nodes would refuse a session. It leaves room for the times that change later.
func CheckSize(s *session.Session) error {
	const longest = math.MinInt64 // on the wire

	r := session.Record{ID: session.ID{1}, Key: s.Key, Identity: s.Identity, Facts: s.Facts,
		Created: time.Unix(0, longest), IdleTimeout: s.IdleTimeout,
		Born: longest, Validated: longest, Deadline: longest, Active: longest}
	r.Generation = math.MaxUint32

	if _, err := encodeCreate(&r); err != nil {
		return errTooLarge
	}
	return nil
}

// encodeCreate encodes a whole record. If that is too long, it leaves out what can have grown since CheckSize.
func encodeCreate(r *session.Record) (item, error) {
	it, err := encodeWhole(r)
	if errors.Is(err, errTooLong) && len(r.Applications) > 0 {
		brief := *r
		brief.Applications = nil // the node that has served an application knows of it
		it, err = encodeWhole(&brief)
	}
	if errors.Is(err, errTooLong) && r.Revoked != nil {
		return encodeRevoke(r)
	}
	return it, err
}

// endTooLarge ends a session that was made before this node had peers, or by an earlier release.
func (e *Engine) endTooLarge(id session.ID) {
	end := session.End{Reason: session.ReasonTooManyGroups, Message: errTooLarge.Error(), At: e.cfg.Clock.Wall()}
	if _, err := e.cfg.Table.EndAll([]session.ID{id}, end); err != nil {
		e.retryLog.Error(e.cfg.Log, "end of a session with too many groups not stored", "session", id, "error", err)
	}
}
