// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"cmp"
	"fmt"
	"math"
	"sync"
	"time"
)

// moment is the time since the start of the program, by the monotonic clock. Zero means "not yet".
type moment time.Duration

const never = moment(math.MaxInt64)

var programStart = time.Now()

func now() moment { return moment(time.Since(programStart)) }

func (m moment) String() string { return fmt.Sprintf("%.3fs", time.Duration(m).Seconds()) }

// span is a time from one moment to another.
type span struct{ from, to moment }

func (s span) overlaps(o span) bool { return s.from <= o.to && o.from <= s.to }

const (
	nodeCount = 3
	noNode    = -1
)

func nodeName(i int) string {
	if i == noNode {
		return "an unknown node"
	}
	return fmt.Sprint("node", i+1)
}

// direction is the way of a frame.
type direction int

const (
	toUpstream direction = iota
	toClient
)

func (d direction) String() string { return [...]string{"to the upstream", "to the client"}[d] }

// connection is what the client and the upstream saw of one connection, or of an attempt.
type connection struct {
	id       int
	protocol string
	session  string
	node     int // noNode until a frame reaches the upstream

	dialed, opened, ended moment // opened is the arrival of the first frame at the client
	closedByClient        bool
	err                   string // what the client saw at the end

	// By direction: the number of frames that have arrived, and when the last of them was sent.
	frames   [2]int
	lastSent [2]moment

	wrong   string // the first damage to the payload
	wrongAt moment
}

func (c *connection) String() string {
	return fmt.Sprintf("connection %d (%s, session %s, through %s, dialed at %v)",
		c.id, c.protocol, c.session, nodeName(c.node), c.dialed)
}

// end is a kill, a lock or the deadline of a session.
type end struct {
	kind  string
	began moment            // from then on, it explains cuts
	binds [nodeCount]moment // from then on, the node must pass nothing; never: the node has promised nothing
}

// crash is the death of a process. It explains the cuts of connections through that process.
type crash struct {
	node   int
	served span   // a connection can depend on the process only if it was being opened in this time
	dying  span   // a connection that passes a later frame did not depend on it
	over   moment // until then, the node may refuse connections
}

// order is a kill or a lock that an agent has answered.
type order struct {
	at         moment
	node       string // the name of the agent
	reason     string // unique in a run
	lock       bool
	sessions   []string
	unrecorded bool // the answer said that the audit trail lacks it
}

type event struct {
	at   moment
	text string
}

// history is all that the judge knows.
type history struct {
	seed        uint64
	connections []*connection // by ID
	ends        map[string][]end
	// spreading has the sessions that were created during a fault, and until when nodes may not know them.
	spreading map[string]moment
	crashes   []*crash
	orders    []order
	events    []event
}

func newHistory(seed uint64) *history {
	return &history{seed: seed, ends: map[string][]end{}, spreading: map[string]moment{}}
}

// recorder guards a history. It is safe for concurrent use.
type recorder struct {
	mu      sync.Mutex
	history *history
}

// with calls f, which may read and change the history and must not block.
func (r *recorder) with(f func(*history)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.history)
}

// dialed adds a connection and returns its ID.
func (r *recorder) dialed(protocol, session string) (id int) {
	r.with(func(h *history) {
		id = len(h.connections)
		h.connections = append(h.connections,
			&connection{id: id, protocol: protocol, session: session, node: noNode, dialed: now()})
	})
	return id
}

// connection returns a copy of a connection.
func (r *recorder) connection(id int) (c connection) {
	r.with(func(h *history) { c = *h.connections[id] })
	return c
}

// arrived notes a frame that came over the connection with an ID. Only upstreams know the node.
func (r *recorder) arrived(id int, f frame, d direction, node int) {
	r.with(func(h *history) { h.connections[id].arrived(f, d, node, now()) })
}

func (c *connection) arrived(f frame, d direction, node int, at moment) {
	if f.connection != c.id || f.number != c.frames[d] {
		c.damaged(at, fmt.Sprintf("frame %d of connection %d came %v in place of frame %d",
			f.number, f.connection, d, c.frames[d]))
	}
	c.frames[d]++
	c.lastSent[d] = max(c.lastSent[d], f.sent)
	if d == toUpstream {
		c.node = node
	} else if c.opened == 0 {
		c.opened = at
	}
}

// damaged notes wrong payload.
func (r *recorder) damaged(id int, what string) {
	r.with(func(h *history) { h.connections[id].damaged(now(), what) })
}

func (c *connection) damaged(at moment, what string) {
	if c.wrong == "" {
		c.wrong, c.wrongAt = what, at
	}
}

// noticedEnd notes the time of a cut, before the client cleans up.
func (r *recorder) noticedEnd(id int) {
	r.with(func(h *history) { h.connections[id].ended = cmp.Or(h.connections[id].ended, now()) })
}

// closing notes that the client is about to close a connection, unless that has ended.
func (r *recorder) closing(id int) {
	r.with(func(h *history) {
		if c := h.connections[id]; c.ended == 0 {
			c.ended, c.closedByClient = now(), true
		}
	})
}

// ended notes what the client saw at the end of a connection.
func (r *recorder) ended(id int, err error) {
	r.noticedEnd(id)
	r.with(func(h *history) { h.connections[id].err = err.Error() })
}

func (r *recorder) addEnd(session string, e end) {
	r.with(func(h *history) { h.ends[session] = append(h.ends[session], e) })
}
