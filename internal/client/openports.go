// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// apply opens and closes ports, and describes the result. New connections of an open port get the present settings of
// its service. IsFresh says that the agent has just listed the services.
func (f *forwarder) apply(ctx context.Context, isFresh bool) *Up {
	now := &Up{Agent: f.agent.Address, Services: map[string]string{}, Problems: map[string]Problem{}}
	wanted := make(map[string]api.Service, len(f.services))
	for _, s := range f.services {
		wanted[s.Name] = s
	}

	for name := range f.open {
		if _, stays := wanted[name]; !stays {
			f.closePort(name)
			f.say(name, f.whyClosed(name))
		}
	}

	opened, unassigned := f.assignPorts(isFresh)
	for name, port := range f.open {
		if f.ports.ports[f.ports.key(name)] != port.number {
			f.closePort(name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		problem := f.keepOpen(ctx, wanted[name], opened[name], unassigned)
		if problem != nil {
			now.Problems[name] = *problemOf(problem)
		}
		f.announce(name, problem)

		if port := f.open[name]; port != nil {
			now.Services[name] = port.address()
			if !f.allowOthers {
				now.Private = append(now.Private, name)
			}
		}
	}
	return now
}

// assignPorts brings the table up to date, with one write for all services. It returns the listeners of new entries.
func (f *forwarder) assignPorts(isFresh bool) (opened map[string][]net.Listener, _ error) {
	err := f.ports.change(func() error {
		if isFresh {
			f.ports.forgetGone(namesOf(f.services), time.Now())
		}

		owners := f.ports.owners()
		for name, port := range f.open { // somebody may have deleted the files
			if _, known := f.ports.ports[f.ports.key(name)]; !known && owners[port.number] == "" {
				f.ports.set(name, port.number)
			}
		}
		opened = f.ports.assign(namesOf(f.services))
		return nil
	})
	if err == nil {
		return opened, nil
	}

	for _, listeners := range opened {
		closeAll(listeners) // their ports could change
	}
	return nil, err
}

// keepOpen opens the port of a service if necessary, and returns its problem. Listeners are those of a new entry, or
// nil. Unassigned is the error of assignPorts.
func (f *forwarder) keepOpen(ctx context.Context, s api.Service, listeners []net.Listener, unassigned error) error {
	if port := f.open[s.Name]; port != nil && port.problem != nil && isFreeOnIPv6(port.number) {
		f.closePort(s.Name)
	} else if port != nil {
		port.service.Store(&s)
		return port.problem
	}

	number, known := f.ports.ports[f.ports.key(s.Name)]
	switch {
	case !known && unassigned != nil:
		return unassigned
	case !known:
		return errNoFreePort(s.Name)
	}

	var problem error
	if listeners == nil {
		var err error
		if listeners, err = listenLocalhost(number); err != nil {
			problem = f.portProblem(s.Name, number, len(listeners) > 0, err)
		}
	}
	if len(listeners) > 0 {
		f.openPort(ctx, s, listeners, problem)
	}
	return problem
}

// portProblem explains an error of listenLocalhost.
func (f *forwarder) portProblem(service string, port int, isOpenOnIPv4 bool, err error) error {
	choose := "curfew up --port " + shell.Quote(service+"=auto")
	if len(KnownAgents(f.ports.home)) > 1 {
		choose += " --agent " + shell.Quote(f.agent.Address.String())
	}

	e := &api.Error{Code: api.CodeUnavailable, Cause: err,
		Message: fmt.Sprintf("can't open port %d for %s: %s", port, service, whyNoPort(err)),
		Hint:    "free the port, or move the service with: " + choose}
	if isOpenOnIPv4 {
		e.Message = fmt.Sprintf("port %d for %s is open on 127.0.0.1 but not on ::1: %s", port, service, whyNoPort(err))
		e.Hint = "don't connect to localhost; " + e.Hint
	}
	return e
}

// announce logs a change of a service's port. It notifies the user of a new problem, because programs may now reach
// another server at that port.
func (f *forwarder) announce(service string, problem error) {
	if problem == nil {
		f.say(service, service+" is at "+f.open[service].address())
		return
	}

	message := describe(problem)
	if _, hasPort := f.ports.ports[f.ports.key(service)]; hasPort && f.said[service] != message {
		f.said[service] = message
		f.user.Notify(message)
	}
	f.say(service, message)
}

// whyClosed returns the message for the port of a service that is no longer listed.
func (f *forwarder) whyClosed(name string) string {
	if err := f.agent.mustChoose(f.agent.Store.loadCluster(), name); err != nil {
		return "the port for " + name + " is closed: " + describe(err)
	}
	return "you no longer have access to " + name + ", so its port was closed; see `curfew status`"
}

func (f *forwarder) openPort(ctx context.Context, s api.Service, listeners []net.Listener, problem error) {
	port := newLocalPort(portConfig{
		agent:       f.agent,
		owner:       lastingOwner{ctx, f.agent, s.Name, f.notices},
		delivery:    &delivery{stopping: ctx},
		allowOthers: f.allowOthers,
		input:       newInputReports(f.notices.notifyOnce),
		inUse:       &f.inUse,
	}, s, ctx.Done(), listeners)
	f.open[s.Name] = &servicePort{localPort: port, number: portOf(listeners[0]), problem: problem}
	f.followPort(s, port.address())

	f.working.Go(func() {
		lingering, cancel := linger(ctx)
		defer cancel()
		_ = port.serve(lingering) // only closePort makes its listeners fail

		f.mu.Lock()
		defer f.mu.Unlock()
		f.lost = errors.Join(f.lost, port.delivery.undelivered(s.Name))
	})
}

// closePort closes the port of a service, if it is open. Its connections go on.
func (f *forwarder) closePort(service string) {
	if port, open := f.open[service]; open {
		f.followPort(*port.service.Load(), noPort)
		port.close()
		delete(f.open, service)
	}
}
