// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// AnyPort makes ChoosePorts find a free port.
const AnyPort = 0

// ChoosePorts stores the user's own choice of local ports, by the name of the service. It returns them without AnyPort.
// After an error, it has stored none. A running `curfew up` follows when it is next asked for its ports.
func (a *Agent) ChoosePorts(ctx context.Context, choices map[string]int) (stored map[string]int, err error) {
	services, isFresh, err := a.lastServices(ctx)
	if err != nil {
		return nil, err
	}

	asking, cancel := context.WithTimeout(ctx, upTimeout)
	defer cancel()
	up, err := a.RunningUp(asking) // the question also closes the ports of services that are gone
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	held := map[int]bool{}
	for _, address := range up.Services {
		if at, err := netip.ParseAddrPort(address); err == nil {
			held[int(at.Port())] = true
		}
	}

	stored = map[string]int{}
	table := &portTable{home: a.Store.home, agent: a.Address}
	err = table.change(func() error {
		if isFresh { // curfew up may not run
			table.forgetGone(namesOf(services), time.Now())
		}

		former := table.owners()
		names := slices.Sorted(maps.Keys(choices))
		for _, name := range names {
			_, hasPort := table.ports[table.key(name)]
			if !hasPort && !slices.ContainsFunc(services, func(s api.Service) bool { return s.Name == name }) {
				return unknownService(name, services)
			}
			table.set(name, AnyPort) // so that services can swap their ports
		}

		for _, name := range names {
			port, err := table.checkChoice(name, choices[name], former, held)
			if err != nil {
				return err
			}
			table.set(name, port)
			stored[name] = port
		}
		return nil
	})
	return stored, err
}

// lastServices returns the services of the user. Without an answer of the agent, those are the ones with a port.
func (a *Agent) lastServices(ctx context.Context) (services []api.Service, isFresh bool, err error) {
	var last []api.Service
	hasLast := a.Store.readJSON(servicesFile, &last) == nil

	services, err = a.servicesForPorts(ctx, last)
	if err != nil && hasLast {
		return last, false, nil
	}
	return services, true, err
}

func namesOf(services []api.Service) (names []string) {
	for _, s := range services {
		names = append(names, s.Name)
	}
	return names
}

// checkChoice returns the port if a service can have it. It takes the port from a service that this agent no longer
// lists. Former has the owners from before the user's choices, and held the open ports of `curfew up`.
func (t *portTable) checkChoice(service string, port int, former map[int]string, held map[int]bool) (int, error) {
	owners := t.owners()
	if port == AnyPort {
		maps.Copy(owners, former)
		listeners := listenByName(service, owners)
		if listeners == nil {
			return 0, errNoFreePort(service)
		}

		defer closeAll(listeners)
		return portOf(listeners[0]), nil
	}

	owner := owners[port]
	_, isGone := t.gone[owner]
	switch {
	case isGone && strings.HasPrefix(owner, t.key("")):
		t.forget(owner)
	case owner != "":
		agent, other, _ := strings.Cut(owner, "/")
		return 0, &api.Error{Code: api.CodeBadRequest,
			Message: fmt.Sprintf("%s can't use port %d: it's assigned to %s at %s", service, port, other, agent),
			Hint: fmt.Sprintf("choose another port, or move that service first with: curfew up --port %s --agent %s",
				shell.Quote(other+"=auto"), shell.Quote(agent))}
	}
	if held[port] && wildcards.check(port) == nil { // curfew up closes it before it opens it again
		return port, nil
	}

	listeners, err := listenWhole(port)
	if err != nil {
		return 0, &api.Error{Code: api.CodeBadRequest, Cause: err, Hint: "choose another port",
			Message: fmt.Sprintf("%s can't use port %d: %s", service, port, whyNoPort(err))}
	}
	closeAll(listeners)
	return port, nil
}

// whyNoPort explains an error of listenLocalhost.
func whyNoPort(err error) string {
	switch {
	case isPortInUse(err):
		return "another program is using it"
	case errors.Is(err, fs.ErrPermission):
		return "it's reserved by your system"
	}
	return err.Error()
}

func errNoFreePort(service string) error {
	return &api.Error{Code: api.CodeUnavailable,
		Message: fmt.Sprintf("%s has no local port: couldn't open any port from %d to %d",
			service, firstPort, firstPort+portCount-1),
		Hint: "check the open file limit, or choose a port with: curfew up --port " + shell.Quote(service+"=PORT")}
}
