// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Services get one of portCount local ports from firstPort on. Systems give higher ones to outgoing connections.
const portCount = 10000

var firstPort = 20000 // a variable for tests

// portsFile has the port of each service that ever had one, also of other agents.
const portsFile = "ports.json"

// privateFile says which entries of portsFile serve only their user. The others are from a version without that check,
// and stay open to all, because a container may depend on them. Such versions could not read this in portsFile.
const privateFile = "private-ports.json"

// portTable maps AGENT/SERVICE to a local port. Entries stay, because programs are configured with the port.
type portTable struct {
	home    string
	agent   Address
	ports   map[string]int
	private map[string]bool
}

func loadPorts(home string, agent Address) (*portTable, error) {
	t := &portTable{home: home, agent: agent, ports: map[string]int{}, private: map[string]bool{}}
	return t, t.read()
}

// portsLock is locked during a change of the files, because the `curfew up` of each agent writes them.
const portsLock = "ports.lock"

// read adds the entries of the files.
func (t *portTable) read() error {
	for name, into := range map[string]any{portsFile: &t.ports, privateFile: &t.private} {
		b, err := os.ReadFile(filepath.Join(t.home, name))
		if err == nil {
			err = json.Unmarshal(b, into)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("read %s: %w", filepath.Join(t.home, name), err)
		}
	}
	return nil
}

func (t *portTable) key(service string) string { return t.agent.String() + "/" + service }

// makePrivate closes all ports to other users, also for later runs.
func (t *portTable) makePrivate() error {
	defer awaitLock(filepath.Join(t.home, portsLock))()
	if err := t.read(); err != nil {
		return err
	}
	for key := range t.ports {
		t.private[key] = true
	}
	return t.write(privateFile, t.private)
}

// listen opens the port of a service on 127.0.0.1. A service without a port gets one that depends on its name, so that it is nearly always
// the same for all users.
func (t *portTable) listen(service string) (net.Listener, error) {
	key := t.key(service)
	if port, ok := t.ports[key]; ok {
		l, err := listenLocal(port)
		if err != nil {
			return nil, &api.Error{Code: api.CodeUnavailable, Cause: err, Message: fmt.Sprintf("the port of %s cannot be opened: %v", service, err),
				Hint: "end the program that uses it; curfew tries again every minute"}
		}
		return l, nil
	}
	defer awaitLock(filepath.Join(t.home, portsLock))()
	if err := t.read(); err != nil {
		return nil, err
	}
	taken := map[int]bool{}
	for _, port := range t.ports {
		taken[port] = true
	}
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(service)) // never fails
	for i := range uint32(portCount) {
		port := firstPort + int((hash.Sum32()%portCount+i)%portCount)
		if taken[port] {
			continue
		}
		if l, err := listenLocal(port); err == nil {
			t.ports[key], t.private[key] = port, true
			if err := t.save(); err != nil {
				_ = l.Close() // the port could change
				return nil, err
			}
			return l, nil
		}
	}
	return nil, fmt.Errorf("there is no free port for %s", service)
}

// listenLocal opens a port without MPTCP, whose sockets lack the options that holdClosedSockets and tcpstate need.
func listenLocal(port int) (net.Listener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	return config.Listen(context.Background(), "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
}

// save writes privateFile first, so that a crash leaves no new port open to others.
func (t *portTable) save() error {
	if err := t.write(privateFile, t.private); err != nil {
		return err
	}
	return t.write(portsFile, t.ports)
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
