// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/bpf/procmark"
)

// processTracking runs a reaper.Keeper while a service has the setting "processes". Without one, no tracing program is
// loaded. Only one goroutine may use it.
type processTracking struct {
	fixed    *fixed
	log      *slog.Logger
	accepted map[string]reaper.Service // the tracked services that the proxy process uses
	followed *enforcer.Settings        // nil after an offer

	// These are nil while no service has the setting.
	keeper *reaper.Keeper
	stop   func()

	inherited *procmark.Marks // nil unless the Keeper still has the programs from before an upgrade
}

// trackedServices returns the services with the setting, and the names of all others.
func trackedServices(c *config.Config) (tracked map[string]reaper.Service, others []string) {
	tracked = map[string]reaper.Service{}
	for _, s := range c.Services {
		if s.TracksHere() {
			tracked[s.Key()] = reaper.Service{Upstream: s.Upstream, SpareShared: s.SpareShared}
		} else {
			others = append(others, s.Key())
		}
	}
	return tracked, others
}

// offer prepares for a configuration that the proxy process may still refuse. It gives up nothing.
func (t *processTracking) offer(c *config.Config) error {
	t.followed = nil

	tracked, _ := trackedServices(c)
	if len(tracked) > 0 && t.keeper == nil {
		marks, err := procmark.Load(instance(t.fixed.config()))
		if err == nil {
			err = t.start(marks, tracked)
		}
		if err != nil {
			return lacksTracking(tracked, err)
		}
	}

	if t.keeper != nil {
		both := map[string]reaper.Service{}
		maps.Copy(both, t.accepted)
		maps.Copy(both, tracked)
		t.keeper.Use(both)
	}
	return nil
}

// resume serves with the pinned programs after an upgrade. Loading the new ones takes time, in which logins and the ends
// of sockets would wait. So follow does that.
func (t *processTracking) resume(inUse *enforcer.Settings) {
	c, err := configIn(inUse)
	if err != nil {
		return // follow reports it
	}
	tracked, _ := trackedServices(c)
	if len(tracked) == 0 {
		return
	}

	marks, err := procmark.Open(instance(t.fixed.config()))
	if err != nil || t.start(marks, tracked) != nil { // the upgrade can have added the setting
		t.follow(inUse)
		return
	}
	t.accepted = tracked
	t.inherited = marks
}

// follow applies the settings that the proxy process uses, unless it has done so before.
func (t *processTracking) follow(inUse *enforcer.Settings) {
	if t.followed == inUse {
		return
	}

	c, err := configIn(inUse)
	if err == nil {
		err = t.use(c)
	}
	if err != nil {
		t.log.Error("the processes setting was not applied; reload to try again", "error", err)
	}
	t.followed = inUse

	if t.inherited != nil {
		t.renew(t.inherited)
		t.inherited = nil
	}
}

func (t *processTracking) renew(marks *procmark.Marks) {
	if err := marks.Renew(instance(t.fixed.config())); err != nil {
		t.log.Error("still using the process tagging programs from before the upgrade", "error", err)
	}
}

// use gives up the marks of services without the setting.
func (t *processTracking) use(c *config.Config) error {
	if err := t.offer(c); err != nil {
		return err
	}

	tracked, others := trackedServices(c)
	t.accepted = tracked
	if len(tracked) > 0 {
		t.keeper.Use(tracked)
		return t.keeper.Abandon(others)
	}

	t.close()
	return unlessForbidden(procmark.Remove(instance(t.fixed.config())))
}

// unmarkAgent keeps an agent that somebody starts by hand, in an SSH login, from ending with that login.
func unmarkAgent(log *slog.Logger) {
	if _, err := procmark.Unmark(); unlessForbidden(err) != nil {
		log.Warn("if the agent was started from an SSH login, killing that user will also kill the agent", "error", err)
	}
}

// unlessForbidden drops the error of an agent without root, which may not look at pins.
func unlessForbidden(err error) error {
	if errors.Is(err, os.ErrPermission) {
		return nil
	}
	return err
}

// start runs a Keeper, which owns marks.
func (t *processTracking) start(marks *procmark.Marks, tracked map[string]reaper.Service) error {
	l, err := rundir.ListenForChild("unix", reaper.SocketPath(t.fixed.Run), t.fixed.UID, t.fixed.GID)
	if err != nil {
		return errors.Join(err, marks.Close())
	}

	keeper := reaper.NewKeeper(marks, bpf.Now, t.log)
	keeper.Use(tracked) // claims can be waiting for the socket

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { keeper.Serve(ctx, l, rundir.IsChild) })
	running.Go(func() { _ = keeper.Run(ctx) }) // it fails only to close a descriptor

	t.keeper = keeper
	t.stop = func() {
		cancel()
		running.Wait()
		_ = marks.Close() // the pins stay
	}
	return nil
}

// close stops the Keeper. The kernel goes on marking processes.
func (t *processTracking) close() {
	if t.stop != nil {
		t.stop()
	}
	t.keeper = nil
	t.stop = nil
	t.inherited = nil
}

// offerOrUntrack calls offer. If that fails, and the file asks for no tracking itself, it turns off the default in c, so
// that those services work untracked and kills name them. It then returns a warning in place of the error.
func offerOrUntrack(c *config.Config, offer func(*config.Config) error) (warning string, _ error) {
	err := offer(c)
	isRequired := func(s config.Service) bool { return s.TracksHere() && !s.ProcessesByDefault }
	if err == nil || slices.ContainsFunc(c.Services, isRequired) {
		return "", err
	}

	for i := range c.Services {
		if s := &c.Services[i]; s.TracksHere() {
			s.Processes = ""
			s.ProcessesByDefault = false
		}
	}
	return "a kill won't stop processes that users start over SSH: " + err.Error(), nil
}

// checkTracking returns the error that offer would have, and changes nothing.
func checkTracking(c *config.Config) error {
	tracked, _ := trackedServices(c)
	if len(tracked) == 0 {
		return nil
	}

	marks, err := procmark.Try()
	if err != nil {
		return lacksTracking(tracked, err)
	}
	return marks.Close()
}

func lacksTracking(tracked map[string]reaper.Service, err error) error {
	return fmt.Errorf("service %s: processes: this host cannot track processes; fix that, or set processes: never: %w",
		slices.Min(slices.Collect(maps.Keys(tracked))), err)
}
