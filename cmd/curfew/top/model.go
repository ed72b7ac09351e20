// SPDX-License-Identifier: Apache-2.0

package top

import (
	"context"
	"slices"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	maxRows       = 500             // of sessions, connections and events
	nodesInterval = 5 * time.Second // between two updates of the nodes, for which the agent asks all of them
)

// query is what the user wants to see.
type query struct {
	page   page
	filter string
	newest bool // the newest sessions are first, instead of those that end soonest
}

// snapshot is the state of the agent at one moment.
type snapshot struct {
	asked       query
	status      api.Status
	sessions    []api.SessionInfo
	people      []entry              // the rows of the sessions
	connections []api.NodeConnection // only on their page
	missing     string               // why the connections of some nodes are not among them; or empty
	locks       []api.Lock           // only on their page
	services    []api.ServiceInfo    // only on their page
	total       int                  // sessions or connections that match the filter
	at          time.Time
	err         error
}

// model is the state of the view. Only Update changes it.
type model struct {
	ctx context.Context
	Config

	width, height int
	query
	snapshot
	fetching        bool // a snapshot is on its way
	sessionRates    meter[session.ID]
	connectionRates meter[connectionID]
	cluster         api.ClusterInfo // empty without a cluster
	events          []api.Event     // oldest first; without those of single connections

	cursor    int  // the selected row
	filtering bool // the user types the filter
	help      bool
	dialog    *dialog   // nil: none is open
	unlocking *api.Lock // the user is asked whether to lift it; nil: no
	notice    notice
}

func newModel(ctx context.Context, c Config) *model { return &model{ctx: ctx, Config: c} }

// due asks for the next snapshot.
type due struct{}

// Init implements tea.Model.
func (m *model) Init() tea.Cmd { return tea.Batch(func() tea.Msg { return due{} }, m.fetchNodes) }

// fetch returns a command that asks the agent for a snapshot, after a key. It returns nil if one is on its way.
func (m *model) fetch() tea.Cmd { return m.fetchWith(m.ctx) }

// poll is fetch for the updates that nobody has asked for. They do not keep the user's session from going idle.
func (m *model) poll() tea.Cmd { return m.fetchWith(control.Polling(m.ctx)) }

func (m *model) fetchWith(ctx context.Context) tea.Cmd {
	if m.fetching {
		return nil
	}
	m.fetching = true
	q := m.query // the command runs on another goroutine
	return func() tea.Msg {
		s := snapshot{asked: q, at: time.Now()}
		if s.status, s.err = m.Agent.Status(ctx); s.err != nil {
			return s
		}
		f := control.Filter{Text: q.filter, Limit: maxRows}
		if !q.newest {
			f.Sort = control.SortByLeft
		}
		if s.err = s.findSessions(ctx, m.Agent, f); s.err == nil && q.page == pageConnections {
			f.Sort = control.SortByTraffic
			s.err = s.findConnections(ctx, m.Agent, f)
		}
		s.people = byPerson(s.sessions)
		if s.err == nil && q.page == pageLocks {
			s.locks, s.err = m.Agent.Locks(ctx)
		}
		if s.err == nil && q.page == pageServices {
			s.services, s.err = m.Agent.Services(ctx)
		}
		return s
	}
}

// fetchNodes is a command that asks the agent for its cluster.
func (m *model) fetchNodes() tea.Msg {
	info, _ := m.Agent.Nodes(control.Polling(m.ctx)) // there is no cluster, or the next snapshot has the error, too
	return info
}

// Update implements tea.Model.
func (m *model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case due:
		return m, tea.Batch(m.poll(), tea.Tick(m.Interval, func(time.Time) tea.Msg { return due{} }))
	case snapshot:
		if m.fetching = false; msg.asked != m.query { // the user has typed meanwhile
			return m, m.fetch()
		}
		m.take(msg)
	case api.ClusterInfo:
		m.cluster = msg
		return m, tea.Tick(nodesInterval, func(time.Time) tea.Msg { return m.fetchNodes() })
	case api.Event:
		m.note(msg)
	case preview:
		msg.dialog.found, msg.dialog.err = &msg.result, msg.err
	case notice:
		m.notice = msg
		return m, m.fetch()
	case tea.KeyPressMsg:
		return m, m.press(msg)
	}
	return m, nil
}

// take uses a new snapshot. After an error, the old rows stay on the screen.
func (m *model) take(s snapshot) {
	if s.err != nil {
		m.err = s.err
		return
	}
	bySession, byConnection := map[session.ID]traffic{}, map[connectionID]traffic{}
	for _, x := range s.sessions {
		bySession[x.ID] = traffic{x.BytesFromClient, x.BytesFromUpstream}
	}
	for _, c := range s.connections {
		byConnection[connectionID{c.Node, c.ID}] = traffic{c.BytesFromClient, c.BytesFromUpstream}
	}
	m.sessionRates.update(bySession, s.at, m.Interval/2)
	m.connectionRates.update(byConnection, s.at, m.Interval/2)
	if old := m.selected(); old != nil && s.asked == m.asked { // the cursor stays on its session or person
		if i := slices.IndexFunc(s.people, old.same); i >= 0 {
			m.cursor = i
		}
	}
	if old := m.selectedConnection(); old != nil && s.asked == m.asked {
		same := func(c api.NodeConnection) bool { return c.Node == old.Node && c.ID == old.ID }
		if i := slices.IndexFunc(s.connections, same); i >= 0 {
			m.cursor = i
		}
	}
	m.snapshot = s
	m.move(0)
}

func (m *model) note(e api.Event) {
	if e.Type == api.EventConnectionOpened || e.Type == api.EventConnectionClosed {
		return
	}
	m.events = append(m.events, e)
	m.events = m.events[max(0, len(m.events)-maxRows):]
}

// selected returns the session or the person under the cursor, or nil.
func (m *model) selected() *entry {
	if m.page != pageSessions || m.cursor >= len(m.people) {
		return nil
	}
	return &m.people[m.cursor]
}

// traffic is a number of bytes from clients and to them.
type traffic struct{ in, out uint64 }

// meter computes the rates of sessions or connections. The zero value is ready.
type meter[ID comparable] struct {
	counters, perSecond map[ID]traffic
	at                  time.Time // when counters were read
}

// update takes new counters. It ignores them if the last ones are not older than minAge, because rates over a short time jump.
func (m *meter[ID]) update(counters map[ID]traffic, at time.Time, minAge time.Duration) {
	after := at.Sub(m.at)
	if after <= minAge && len(m.counters) > 0 {
		return
	}
	rate := func(before, now uint64) uint64 { // the counters of a session shrink when one of its connections closes
		return uint64(float64(max(now, before)-before) / after.Seconds())
	}
	m.perSecond = map[ID]traffic{}
	for id, now := range counters {
		if before, known := m.counters[id]; known {
			m.perSecond[id] = traffic{rate(before.in, now.in), rate(before.out, now.out)}
		}
	}
	m.counters, m.at = counters, at
}
