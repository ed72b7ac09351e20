// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const (
	configFile = "/etc/curfew/curfew.yaml"
	secretFile = "/etc/curfew/client-secret"
	staffRule  = `"staff" in identity.groups`
)

// object is a mapping in YAML or JSON.
type object = map[string]any

// A node is a machine with an sshd, and an agent or a connector.
type node struct {
	*machine
	hostname  string
	sshd      *sshServer
	isGateway bool           // it has the provider and the shared services
	startLine string         // as a program has printed it
	process   *peers.Process // nil while the node is off
}

func (s *site) newNode(name string) *node {
	program := harness.Program(s.t)
	if s.outdated {
		program = release(s.t, lastRelease)
	}

	m := s.newMachine(name, program)
	return &node{machine: m, hostname: name, sshd: startSSH(m)}
}

// sshFlags returns the flags of curfew setup for the node's own sshd.
func (n *node) sshFlags() string {
	return " --allow '" + staffRule + "' --service name=ssh,protocol=ssh,processes=no,upstream=" + n.sshd.Addr
}

func (n *node) start() {
	n.plugIn()
	n.process = n.background(n.startLine)
}

// stop ends the program in order. It repeats the signal, so that the agent does not wait for its users.
func (n *node) stop() {
	n.site.logf("%s stops", n.name)
	n.site.await("a program stops in order", func() error {
		_ = n.process.Process.Signal(syscall.SIGTERM) // it may have exited
		select {
		case <-n.process.Exited():
			return nil
		case <-time.After(300 * time.Millisecond):
			return fmt.Errorf("%s still runs", n.name)
		}
	})
	n.process = nil
}

func (n *node) restart() {
	n.stop()
	n.start()
}

func (n *node) losePower() {
	n.switchOff()
	n.process = nil
}

func (n *node) config() (c object) {
	n.site.check(yaml.Unmarshal([]byte(n.site.read(n.path(configFile))), &c))
	return c
}

// edit changes the configuration file.
func (n *node) edit(change func(c object)) {
	c := n.config()
	change(c)

	text, err := yaml.Marshal(c)
	n.site.check(err)
	n.write(configFile, string(text), 0o644)
}

// keepUntracked turns off the tracking of processes, which would load tracing programs on the tester's host. The last
// release doesn't write that value, and refuses it.
func (n *node) keepUntracked() {
	n.edit(func(c object) {
		for _, item := range c["services"].([]any) {
			if service := item.(object); service["protocol"] == "ssh" {
				service["processes"] = "never"
			}
		}
	})
}

// apply puts the configuration file into use, as the guide for production says: a dry run, a reload, and an upgrade
// if the reload asks for one. The operator passes the warnings of the dry run on to the users.
func (n *node) apply() {
	n.must("curfew reload --dry-run")
	if strings.Contains(n.must("curfew reload").text(), "curfew upgrade") {
		n.must("curfew upgrade")
	}
}

// gatewayAddress returns the node's own address for clients.
func (n *node) gatewayAddress() string {
	_, port, err := net.SplitHostPort(n.config()["listen"].([]any)[0].(string))
	n.site.check(err)
	return net.JoinHostPort(n.address, port)
}

type problem struct{ About, Text, Hint string }

// status is what curfew status shows to root.
type status struct {
	Node        string
	Fingerprint string
	Ready       bool
	Problems    []problem
}

func (n *node) status() (status, error) {
	var printed struct {
		Agent *status `json:"local_agent"`
	}
	r := n.run("curfew status -o json")
	if json.Unmarshal([]byte(r.stdout), &printed) != nil || printed.Agent == nil {
		return status{}, fmt.Errorf("on %s, %s", n.name, r)
	}
	return *printed.Agent, nil
}

// mustStatus waits until the agent answers.
func (n *node) mustStatus() (st status) {
	n.site.await("an agent shows its status", func() (err error) {
		st, err = n.status()
		return err
	})
	return st
}
