// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"
)

// upLock is a file that `curfew up` locks while it runs: see lockUp.
const upLock = "up.lock"

// updateTimeout limits how long others wait for the ports of new services. After it, they get the ports that were open before.
const updateTimeout = time.Second

// ErrUp means that `curfew up` runs already.
var ErrUp = errors.New("curfew up is already running")

var errStopUp = errors.New("stopped by another process")

// Messenger takes messages for the user. It must be safe for concurrent use.
type Messenger interface {
	Log(message string)    // for the log only
	Notify(message string) // the user must see it
}

// UpOutput is where `curfew up` reports.
type UpOutput interface {
	Messenger
	// Ready is called once, when the ports are open.
	Ready(Up) error
}

// UpConfig says what `curfew up` does.
type UpConfig struct {
	Home   string
	Agent  *Agent
	Output UpOutput
	// AllowOtherUsers opens the ports to all users of this computer, for this run.
	AllowOtherUsers bool
}

// RunUp keeps a local port open for each service that the user may use, and warns the user before the session ends. It returns when ctx
// is done, or somebody calls StopUp. It returns ErrUp if another process of the user does that for this agent.
//
// The ports close as that of Tunnel.Serve does. After StopUp, only that returns ErrUndelivered: systemd would start a
// process again that has failed.
func RunUp(ctx context.Context, cfg UpConfig) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	// StopUp returns when stopped is closed. The lock must be free then, so that another process can start at once.
	stopped := make(chan struct{})
	var working sync.WaitGroup
	defer working.Wait()
	defer close(stopped)
	dir, unlock, err := lockUp(cfg.Home, cfg.Agent.Address)
	if err != nil {
		return err
	}
	defer unlock()
	ports, err := loadPorts(cfg.Home, cfg.Agent.Address)
	if err == nil && !cfg.AllowOtherUsers {
		err = tryOwnerCheck(ctx)
	}
	if err != nil {
		return err
	}
	l, err := listenUp(dir)
	if err != nil {
		return err
	}
	defer l.Close()
	f := &forwarder{agent: cfg.Agent, ports: ports, user: cfg.Output, allowOthers: cfg.AllowOtherUsers}
	f.start(ctx)
	describeNow := func() Up {
		presence := Presence{Problem: errOtherUsers.Error()}
		if !cfg.AllowOtherUsers {
			presence = PresenceFor(ctx, cfg.Agent)
		}

		ctx, cancel := context.WithTimeout(ctx, updateTimeout)
		defer cancel()
		f.update(ctx)
		now := f.describe()
		now.Presence = &presence
		return now
	}
	var lost error // set before stopped is closed
	stopNow := func() error {
		stop(errStopUp)
		<-stopped
		return lost
	}
	working.Go(func() { answerUp(l, describeNow, stopNow) })
	working.Go(func() { Watch(ctx, cfg.Agent, func(w Warning) { cfg.Output.Notify(w.String()) }) })
	working.Go(func() { WatchAccess(ctx, cfg.Agent, f.inUse.toWatch, cfg.Output.Notify) })
	if err = cfg.Output.Ready(f.describe()); err != nil {
		stop(err)
	}
	lost = f.run(ctx)
	if lost != nil && errors.Is(context.Cause(ctx), errStopUp) {
		cfg.Output.Log(lost.Error())
		return err
	}
	return cmp.Or(err, lost)
}
