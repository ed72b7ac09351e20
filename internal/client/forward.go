// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

const (
	// servicesPoll is the time between two requests for the services of the user.
	servicesPoll = time.Minute
	// servicesFile has the last known services, so that their ports are also open before the user signs in.
	servicesFile = "services.json"
)

// forwarder keeps a local port open for each service that the user may use. Its connections begin with the key that the store has at
// that moment, so the ports stay open while the user signs out and in.
type forwarder struct {
	agent *Agent
	ports *portTable
	user  Messenger

	allowOthers bool // all ports serve all users of this computer

	// Only run and its callees use these.
	services   []api.Service           // the last known ones
	open       map[string]*servicePort // by service
	said       map[string]string       // the last message about each service
	wasOffline bool                    // at the last refresh

	working sync.WaitGroup       // listeners and connections
	updates chan chan<- struct{} // requests to run for a refresh; run closes each when its refresh is done
	current atomic.Pointer[Up]   // the open ports
	inUse   servicesInUse
	notices *notices

	mu   sync.Mutex // guards lost
	lost error      // ErrUndelivered for each such port
}

// servicePort is the open port of a service.
type servicePort struct {
	*localPort
	number  int
	problem error // why it is open only on 127.0.0.1, or nil
}

// start opens the ports of the last known services, and asks the agent for the present ones.
func (f *forwarder) start(ctx context.Context) {
	f.open = map[string]*servicePort{}
	f.said = map[string]string{}
	f.updates = make(chan chan<- struct{})
	f.notices = newNotices(f.agent.Store, f.user)
	f.current.Store(&Up{Agent: f.agent.Address, Services: map[string]string{}})

	if err := f.agent.Store.readJSON(servicesFile, &f.services); err == nil {
		f.current.Store(f.apply(ctx, false))
	}
	f.refresh(ctx)
}

// run follows the services of the user until ctx is done. Then it closes all ports and connections as Tunnel.Serve
// does. The error is ErrUndelivered.
func (f *forwarder) run(ctx context.Context) error {
	f.working.Go(func() {
		for seen := f.agent.Store.observe(); seen.wait(ctx, servicesPoll); {
			seen = f.agent.Store.observe()
			f.update(ctx)
		}
	})
	for {
		select {
		case done := <-f.updates:
			f.refresh(ctx)
			close(done)
		case <-ctx.Done():
			f.current.Store(&Up{Agent: f.agent.Address, Services: map[string]string{}, Closing: true})
			for _, port := range f.open {
				f.followPort(*port.service.Load(), noPort)
				f.working.Go(port.drain)
			}
			f.working.Wait()
			return f.lost
		}
	}
}

// update makes run ask the agent for the services of the user. It returns when their ports are open, or ctx is done.
func (f *forwarder) update(ctx context.Context) {
	done := make(chan struct{})
	select {
	case f.updates <- done:
	case <-ctx.Done():
		return
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// refresh asks the agent for the services of the user. Without an answer, the last known ones keep their ports.
func (f *forwarder) refresh(ctx context.Context) {
	services, err := f.agent.servicesForPorts(ctx, f.services)
	if ctx.Err() != nil {
		return
	}

	e, _ := errors.AsType[*api.Error](err)
	isOffline := e != nil && e.Code == api.CodeUnreachable
	if f.wasOffline && !isOffline {
		f.notices.agentIsBack()
	}
	f.wasOffline = isOffline

	if err != nil {
		f.say("", describe(err))
		now := f.apply(ctx, false)
		now.AgentProblem = problemOf(err)
		f.current.Store(now)
		return
	}

	f.say("", "signed in")
	if !reflect.DeepEqual(services, f.services) {
		if err := f.agent.Store.writeJSON(servicesFile, services); err != nil {
			f.say(servicesFile, err.Error())
		}
	}
	f.services = services
	f.current.Store(f.apply(ctx, true))
}

// servicesForPorts returns the services of the user. It adds those of the last ones that the catalog now lists by
// another name, so that their ports stay.
func (a *Agent) servicesForPorts(ctx context.Context, last []api.Service) ([]api.Service, error) {
	signedIn, err := a.SignedIn()
	if err != nil {
		return nil, err
	}
	defer signedIn.http.CloseIdleConnections()

	services, err := signedIn.ServicesWithClosed(ctx)
	if err != nil {
		return nil, err
	}

	isListed := make(map[string]bool, len(services))
	for _, s := range services {
		isListed[s.Name] = true
	}

	v := a.Store.loadCluster()
	for _, old := range last {
		if isListed[old.Name] {
			continue
		}
		if s, found := v.find(old.Name, a.Address); found {
			services = append(services, s.Service)
		}
	}
	return services, nil
}

// say logs a message about a service, unless it is the last one about it.
func (f *forwarder) say(service, message string) {
	if f.said[service] != message {
		f.said[service] = message
		f.user.Log(message)
	}
}

// describe returns the open ports.
func (f *forwarder) describe() Up {
	up := *f.current.Load()
	up.Services = maps.Clone(up.Services)
	up.Private = slices.Clone(up.Private)
	up.Problems = maps.Clone(up.Problems)
	return up
}
