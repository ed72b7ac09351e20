// SPDX-License-Identifier: Apache-2.0

// Package top is a live terminal view of an agent's sessions, connections, nodes, and events, from which an
// administrator can also terminate sessions. It gets all its data from the admin API.
package top

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	tea "charm.land/bubbletea/v2"
	"charm.land/lipgloss/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Agent is implemented by control.Client.
type Agent interface {
	Status(ctx context.Context) (api.Status, error)
	ClusterSessions(ctx context.Context, subject string, all bool, f control.Filter) (api.ClusterSessions, error)
	ClusterConnections(context.Context, control.ConnectionFilter, control.Filter) (api.ClusterConnections, error)
	Services(ctx context.Context) ([]api.ServiceInfo, error)
	Locks(ctx context.Context) ([]api.Lock, error)
	Unlock(ctx context.Context, req api.UnlockRequest) (api.UnlockResult, error)
	Nodes(ctx context.Context) (api.ClusterInfo, error)
	Kill(ctx context.Context, req api.KillRequest) (api.KillResult, error)
	Events(ctx context.Context, since uint64, follow bool, each func(api.Event) error) error
}

// Config of Run.
type Config struct {
	Agent    Agent
	ReadOnly bool          // nothing can be ended
	Interval time.Duration // between two updates
	In       io.Reader
	Out      io.Writer
}

// Run shows the view until the user quits or ctx is done.
func Run(ctx context.Context, c Config) error {
	if _, err := c.Agent.Status(ctx); err != nil {
		return err // before the screen changes
	}
	ctx, stop := context.WithCancel(ctx)
	program := tea.NewProgram(newModel(ctx, c), tea.WithContext(ctx), tea.WithInput(c.In), tea.WithOutput(c.Out))
	var following sync.WaitGroup
	following.Go(func() { follow(ctx, c.Agent, program.Send) })
	_, err := program.Run()
	stop()
	following.Wait()
	if errors.Is(err, tea.ErrProgramKilled) && ctx.Err() != nil { // ctx was done
		return nil
	}
	return err
}

// Print prints one screen, without keys, and returns.
func Print(ctx context.Context, c Config, width int) error {
	m := newModel(ctx, c)
	m.ReadOnly = true
	m.Update(tea.WindowSizeMsg{Width: width, Height: 1 << 10})
	m.Update(m.fetchNodes())
	for _, pause := range []time.Duration{0, c.Interval} { // rates need two snapshots
		if !wait.For(ctx, pause) {
			return ctx.Err()
		}
		if m.Update(m.fetch()()); m.err != nil {
			return m.err
		}
	}
	err := c.Agent.Events(ctx, 0, false, func(e api.Event) error {
		m.note(e)
		return nil
	})
	if err != nil {
		return err
	}
	t := m.sessionTable()
	_, err = lipgloss.Fprintln(c.Out, m.fit(slices.Concat(m.header(), t.lines(len(t.rows), -1), m.lastEvents())))
	return err
}

// follow sends events to the view. After an error it tries again: the agent may restart.
func follow(ctx context.Context, agent Agent, send func(tea.Msg)) {
	for since := uint64(0); ctx.Err() == nil; {
		_ = agent.Events(ctx, since, true, func(e api.Event) error { // the view shows that the agent does not answer
			since = e.Seq
			send(e)
			return nil
		})
		wait.For(ctx, time.Second)
	}
}
