// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"maps"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

// Services get one of portCount local ports from firstPort on. Systems give higher ones to outgoing connections.
const portCount = 10000

var firstPort = 20000 // a variable for tests

// The files of a portTable. They have the services of all agents. Earlier releases could not read more than the ports
// in portsFile.
const (
	portsFile = "ports.json"
	// goneFile says since when the services of some entries are no longer listed.
	goneFile = "gone-ports.json"
	// portsLock is locked during a change of the files, because the `curfew up` of each agent writes them.
	portsLock = "ports.lock"
)

const (
	// keepGone is how long a service that is no longer listed keeps its port.
	keepGone = 90 * 24 * time.Hour
	// maxGone limits such services for each agent. Pods get new names all day, and would use up all ports.
	maxGone = 2000
	// minGone is how long that limit spares a service. A list can lack many for a moment.
	minGone = 24 * time.Hour
)

// portTable maps AGENT/SERVICE to a local port. Entries stay, because programs are configured with the port.
type portTable struct {
	home  string
	agent Address
	ports map[string]int
	gone  map[string]time.Time
}

func loadPorts(home string, agent Address) (*portTable, error) {
	t := &portTable{home: home, agent: agent}
	return t, t.read()
}

// read replaces the entries with those of the files.
func (t *portTable) read() error {
	var now portTable
	if err := t.readFile(portsFile, &now.ports); err != nil {
		return err
	}
	if t.readFile(goneFile, &now.gone) != nil {
		now.gone = nil // the times begin again
	}
	if err := now.check(); err != nil {
		return &api.Error{Code: api.CodeBadRequest, Hint: "fix or delete that entry",
			Message: fmt.Sprintf("%s: %v", filepath.Join(t.home, portsFile), err)}
	}

	t.ports = orEmpty(now.ports)
	t.gone = orEmpty(now.gone)
	return nil
}

// readFile leaves into as it is if the file is missing.
func (t *portTable) readFile(name string, into any) error {
	path := filepath.Join(t.home, name)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	if err := json.Unmarshal(textfile.Decode(b), into); err != nil {
		return &api.Error{Code: api.CodeBadRequest, Cause: err, Message: fmt.Sprintf("%s is corrupt: %v", path, err),
			Hint: "fix the file, or delete it (your ports may change)"}
	}
	return nil
}

// check finds the mistakes of somebody who has edited portsFile. Two agents may share a port that way, and take turns.
func (t *portTable) check() error {
	type portOfAgent struct {
		agent string
		port  int
	}

	owners := make(map[portOfAgent]string, len(t.ports))
	for key, port := range t.ports {
		if port < 1 || port > math.MaxUint16 {
			return fmt.Errorf("%q has invalid port %d", key, port)
		}

		agent, _, _ := strings.Cut(key, "/")
		if other, isTaken := owners[portOfAgent{agent, port}]; isTaken {
			return fmt.Errorf("%q and %q both use port %d", min(key, other), max(key, other), port)
		}
		owners[portOfAgent{agent, port}] = key
	}
	return nil
}

func orEmpty[V any](m map[string]V) map[string]V {
	if m == nil {
		return map[string]V{}
	}
	return m
}

func (t *portTable) key(service string) string { return t.agent.String() + "/" + service }

// change calls edit with the present entries, and stores what that has changed. After an error, it has stored no port.
func (t *portTable) change(edit func() error) error {
	defer awaitLock(filepath.Join(t.home, portsLock))()
	if err := t.read(); err != nil {
		return err
	}

	before := portTable{home: t.home, agent: t.agent, ports: maps.Clone(t.ports), gone: maps.Clone(t.gone)}
	err := edit()

	if err == nil && !maps.Equal(t.gone, before.gone) {
		err = t.write(goneFile, t.gone)
	}
	if err == nil && !maps.Equal(t.ports, before.ports) {
		err = t.write(portsFile, t.ports)
	}

	if err != nil {
		*t = before
	}
	return err
}

// set gives a service a port.
func (t *portTable) set(service string, port int) { t.ports[t.key(service)] = port }

// owners returns the entry that has each port.
func (t *portTable) owners() map[int]string {
	owners := make(map[int]string, len(t.ports))
	for key, port := range t.ports {
		owners[port] = key
	}
	return owners
}

// assign gives a port to each service without one, as long as there are free ones. It returns their open listeners.
func (t *portTable) assign(services []string) map[string][]net.Listener {
	opened := map[string][]net.Listener{}
	owners := t.owners()

	for _, service := range services {
		if _, known := t.ports[t.key(service)]; known {
			continue
		}

		listeners := listenByName(service, owners)
		if listeners == nil {
			break // the others would find none either
		}
		opened[service] = listeners
		owners[portOf(listeners[0])] = t.key(service)
		t.set(service, portOf(listeners[0]))
	}
	return opened
}

// listenByName opens a free port that depends on the name of a service, so that it is nearly always the same for all
// users. It returns nil if there is none.
func listenByName(service string, taken map[int]string) []net.Listener {
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(service)) // never fails

	for i := range uint32(portCount) {
		port := firstPort + int((hash.Sum32()%portCount+i)%portCount)
		if taken[port] != "" || usualServers[port] != "" {
			continue
		}
		if listeners, err := listenWhole(port); err == nil {
			return listeners
		}
	}
	return nil
}

// forgetGone notes which services the agent no longer lists, and drops those that are long gone. The time counts from
// the first list without the service, so a computer that was off for months forgets nothing.
func (t *portTable) forgetGone(listed []string, now time.Time) {
	isListed := make(map[string]bool, len(listed))
	for _, service := range listed {
		isListed[t.key(service)] = true
	}

	var gone []string
	prefix := t.key("")
	for key := range t.ports {
		switch {
		case isListed[key]:
			delete(t.gone, key)
		case strings.HasPrefix(key, prefix):
			gone = append(gone, key)
		}
	}

	for _, key := range gone {
		if _, noted := t.gone[key]; !noted {
			t.gone[key] = now.UTC().Truncate(time.Second)
		}
	}

	slices.SortFunc(gone, func(a, b string) int { return t.gone[b].Compare(t.gone[a]) })
	for i, key := range gone {
		missing := now.Sub(t.gone[key])
		isChosen := t.ports[key] < firstPort || t.ports[key] >= firstPort+portCount
		isSurplus := i >= maxGone && missing > minGone && !isChosen
		if isSurplus || missing > keepGone {
			t.forget(key)
		}
	}
}

func (t *portTable) forget(key string) {
	delete(t.ports, key)
	delete(t.gone, key)
}

func (t *portTable) write(name string, content any) error {
	if err := homeFormat.Check(t.home); err != nil {
		return err
	}
	b, err := json.MarshalIndent(content, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	return writeFile(filepath.Join(t.home, name), append(b, '\n'))
}
