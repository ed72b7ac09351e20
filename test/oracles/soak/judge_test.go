// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// The checks.
const (
	lateByte     = "a byte after the end"
	wrongByte    = "a wrong byte"
	causelessCut = "a cut without a cause"
	causelessNo  = "a refusal without a cause"
	missingAudit = "a gap in the audit trail"
	notLevel     = "a leak"
)

// violation is a broken promise.
type violation struct {
	check   string
	at      moment
	detail  string
	session string // empty if it is about none
}

// judgeConnections checks the payload and the end of each connection.
func (h *history) judgeConnections() (found []violation) {
	for _, c := range h.connections {
		add := func(check string, at moment, format string, args ...any) {
			found = append(found, violation{check, at, fmt.Sprintf("%v: ", c) + fmt.Sprintf(format, args...), c.session})
		}
		if c.wrong != "" {
			add(wrongByte, c.wrongAt, "%s", c.wrong)
		}
		kind, bound := h.firstBinding(c)
		for d, sent := range c.lastSent {
			if sent > bound {
				add(lateByte, sent, "a frame %v arrived that was sent %v after the %s had bound the node at %v",
					direction(d), time.Duration(sent-bound), kind, bound)
			}
		}
		switch {
		case c.ended == 0 || h.cause(c) != "":
		case c.opened == 0:
			add(causelessNo, c.ended, "the client saw: %s", c.err)
		default:
			add(causelessCut, c.ended, "after %d frames, the client saw: %s", c.frames[toClient], c.err)
		}
	}
	return found
}

// firstBinding returns the first end that has bound the node of a connection.
func (h *history) firstBinding(c *connection) (kind string, at moment) {
	at = never
	for _, e := range h.ends[c.session] {
		if c.node != noNode && e.binds[c.node] < at {
			kind, at = e.kind, e.binds[c.node]
		}
	}
	return kind, at
}

// cause returns why a connection has ended or was refused, or "" if nothing explains that.
func (h *history) cause(c *connection) string {
	if c.closedByClient {
		return "client"
	}
	for _, e := range h.ends[c.session] {
		if e.began <= c.ended {
			return e.kind
		}
	}
	if slices.ContainsFunc(h.crashes, func(k *crash) bool { return k.explains(c) }) {
		return "crash"
	}
	if c.opened == 0 && c.dialed < h.spreading[c.session] {
		return "new session during a fault"
	}
	return ""
}

func (k *crash) explains(c *connection) bool {
	if c.node != k.node && c.node != noNode {
		return false
	}
	if c.opened == 0 {
		return span{c.dialed, c.ended}.overlaps(span{k.dying.from, k.over})
	}
	lastSent := max(c.lastSent[toUpstream], c.lastSent[toClient])
	return span{c.dialed, c.opened}.overlaps(k.served) && span{lastSent, c.ended}.overlaps(k.dying)
}

// judgeTrail checks that the records of all nodes have each kill and lock that was answered since a moment.
func (h *history) judgeTrail(records []api.AuditRecord, since moment) (found []violation) {
	type key struct{ node, action, reason, session string }
	recorded := map[key]bool{}
	for _, r := range records {
		recorded[key{r.Node, r.Action, r.Reason, ""}] = true
		if r.Kill != nil {
			for _, s := range r.Kill.Sessions {
				recorded[key{r.Node, r.Action, r.Reason, s.ID.String()}] = true
			}
		}
	}
	for _, o := range h.orders {
		if o.at < since || o.unrecorded {
			continue
		}
		node := o.node
		wanted := []key{{node, api.AuditKill, o.reason, ""}}
		if o.lock {
			wanted = append(wanted, key{node, api.AuditLock, o.reason, ""})
		}
		for _, s := range o.sessions {
			wanted = append(wanted, key{node, api.AuditKill, o.reason, s})
		}
		if i := slices.IndexFunc(wanted, func(k key) bool { return !recorded[k] }); i >= 0 {
			found = append(found, violation{missingAudit, o.at,
				fmt.Sprintf("%s answered %q, but has no record %+v", node, o.reason, wanted[i]), wanted[i].session})
		}
	}
	return found
}

// usage is what a process holds at a quiet point.
type usage struct {
	descriptors int
	goroutines  int // 0 for the privileged process, which has no metrics
	memoryKiB   int // resident and anonymous
}

// The memory that a process may gain.
const (
	// garbageKiB is what package memory allows a proxy process, and room for partly used pages.
	garbageKiB = 12 << 10
	// sessionKiB is what an ended session may keep in a proxy process: the table has it until a day after its
	// deadline, and its cutoffs for 30 days. With the trail's index, that is about 5 KiB of live heap, and the
	// collector adds its share.
	sessionKiB = 10
	// privilegedKiB is for the garbage of the privileged process, which keeps nothing of a session.
	privilegedKiB = 8 << 10
)

// limit returns the most that a process may hold after a number of sessions. A round has dozens of connections for
// each node, so a leak of one descriptor or goroutine for each exceeds it at once.
func (u usage) limit(sessions int) usage {
	gain := garbageKiB + sessions*sessionKiB
	if u.goroutines == 0 {
		gain = privilegedKiB
	}
	return usage{u.descriptors + 6, u.goroutines + 12, u.memoryKiB + gain}
}

// judgeLevel compares a process with the first quiet point.
func (h *history) judgeLevel(process string, first, later usage, at moment) []violation {
	limit := first.limit(len(h.ends)) // each session has a deadline
	if later.descriptors <= limit.descriptors && later.goroutines <= limit.goroutines &&
		later.memoryKiB <= limit.memoryKiB {
		return nil
	}
	return []violation{{check: notLevel, at: at,
		detail: fmt.Sprintf("%s holds %+v; it began with %+v, and the limit is %+v", process, later, first, limit)}}
}

// describe returns the message for a violation, with the events around it.
func (h *history) describe(v violation) string {
	const before, after = 12, 3
	var b strings.Builder
	fmt.Fprintf(&b, "%s, with seed %d at %v (%s UTC)\n%s\nrecent events:", v.check, h.seed, v.at,
		programStart.Add(time.Duration(v.at)).UTC().Format("15:04:05.000"), v.detail)
	next := slices.IndexFunc(h.events, func(e event) bool { return e.at > v.at })
	if next < 0 {
		next = len(h.events)
	}
	for _, e := range h.events[max(next-before, 0):min(next+after, len(h.events))] {
		fmt.Fprintf(&b, "\n  %9v  %s", e.at, e.text)
	}
	return b.String()
}
