// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const (
	lockReason  = "dismissed"
	serverDelay = 20 * time.Second // until a server on a busy machine has noticed the end of a connection
)

// judge checks all promises at a site whose change is complete.
func (s *site) judge() {
	s.followHints()

	began := time.Now()
	if s.mayWarn {
		s.book.troubledUntil = began.Add(time.Second) // the time of a removal is in whole seconds
	}

	for _, u := range s.users {
		if !s.mayHaveCut {
			s.judgeHeld(u, "the change cuts no connection")
		}
		u.leave()
		s.judgeAccess(u)
	}

	s.connectVisitor()
	s.require("a kill succeeds at a healthy site", s.killVisitor(pick(s.random, s.nodes), *patience).err())
	s.judgeDrill(pick(s.random, s.nodes))
	for _, u := range s.users {
		s.judgeHeld(u, "a kill and a drill spare other users")
	}

	s.judgeRefusal()
	s.replaceVisitor()
	s.judgeKilled()
	s.judgeTrail(began)
	s.traveller.shutDown()
	s.followHints()
}

// judgeAccess lets a user reach each server by its saved port, and keep the connections open. Commands cost more, so
// she uses them for the services without a port, and for one other in turn.
func (s *site) judgeAccess(u *user) {
	if u.isOff {
		return
	}
	u.hangUp()

	services := u.services()
	for i, service := range services {
		hasPort := u.ports[service] != ""
		if hasPort {
			u.hold("users keep their ports", service, u.openByPort)
		}
		if !hasPort || i == len(s.history)%len(services) {
			u.hold("users keep their commands", service, u.openByCommand)
		}
	}

	if u != s.visitor {
		u.up()
	}
	u.told = ""
}

func (u *user) hold(promise, service string, open func(service string) (*connection, error)) {
	u.insist(promise, func() error {
		c, err := open(service)
		if err == nil {
			u.held = append(u.held, c)
		}
		return err
	})
}

// judgeHeld requires that the open connections of a user still work.
func (s *site) judgeHeld(u *user, promise string) {
	for _, c := range u.held {
		_ = c.SetDeadline(time.Now().Add(*patience)) // if the connection has ended, the ping fails
		err := c.ping()
		_ = c.SetDeadline(time.Time{})
		s.require(promise, unless(err == nil, "%s: %v", c.label, err))
	}
}

// connectVisitor lets the visitor work at all servers, and copies her key. It also shows that the judge would notice
// a connection or a key that outlives her kill.
func (s *site) connectVisitor() {
	u := s.visitor
	s.judgeAccess(u)
	for _, c := range u.held {
		s.await("servers see their users", func() error { return unless(c.isSeen(), "not %s", c.label) })
		if c.occupy != nil {
			s.require("servers see their users", c.occupy())
		}
	}

	files, _ := filepath.Glob(u.laptop.path(u.home + "/.config/curfew/*/key.pem")) // the pattern is good
	s.require("a user has one session", unless(len(files) == 1, "%s has the keys %v", u.name, files))
	key, err := tls.LoadX509KeyPair(filepath.Dir(files[0])+"/cert.pem", files[0])
	s.check(err)
	u.stolenKey = key

	u.noteVisit("ssh")
	for _, n := range s.nodes {
		s.await("a session opens all nodes", func() error { return s.useKey(n, key) })
	}
}

// useKey reads the greeting of a node's sshd without the curfew command, which deletes the key of an ended session.
func (s *site) useKey(n *node, key tls.Certificate) error {
	tcp, err := s.guests.net.Dial("", n.gatewayAddress(), harness.Timeout)
	if err != nil {
		return err
	}
	defer tcp.Close()
	s.check(tcp.SetDeadline(time.Now().Add(harness.Timeout)))

	config := &tls.Config{ServerName: "ssh", Certificates: []tls.Certificate{key}, InsecureSkipVerify: true}
	conn := tls.Client(tcp, config)
	greeting, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return fmt.Errorf("%s answers %q: %w", n.name, greeting, err)
	}
	return unless(strings.HasPrefix(greeting, "SSH-2.0-OpenSSH"), "%s answers %q", n.name, greeting)
}

// killVisitor kills the visitor at a node. If the kill reports success, the servers must agree.
func (s *site) killVisitor(at *node, wait time.Duration) result {
	u := s.visitor
	r := at.run(fmt.Sprintf("curfew kill --subject %s --wait %v", u.name, min(wait, harness.Timeout)))
	s.logf("%s# %s: exit code %d", at.name, r.line, r.code)
	s.require("a kill finds its person", unless(r.code == 0 || r.code == 3, "%s", r))
	if r.code != 0 {
		return r
	}

	const promise = "a successful kill has ended everything"
	began := time.Now()
	for _, c := range u.held {
		state := c.state()
		s.require(promise, unless(state == probe.Ended, "%s %s, but %s", c.label, state, r))
	}

	s.awaitServers(promise)
	took := time.Since(began)
	s.require(promise, unless(took < serverDelay, "the servers saw the end after %v, but %s", took, r))

	if !s.outdated { // that release lists only those of one node
		rows := regexp.MustCompile(`(?m)^\w+ .*\b`+u.name+` .*\d:\d`).FindAllString(r.stdout, -1)
		s.expect("a kill lists its connections", unless(len(rows) >= len(u.held), "%d were open, but %s", len(u.held), r))
	}
	return r
}

// judgeRefusal requires that the killed visitor is refused, and that the hint lets her in again with her password.
func (s *site) judgeRefusal() {
	u := s.visitor
	c, refusal := u.openByCommand("db")
	if refusal == nil {
		_ = c.Close()
		s.require("killed users stay out", fmt.Errorf("%s works", c.label))
		return
	}

	s.require("killed users are refused", unless(probe.StateOf(refusal) == probe.Ended, "%v", refusal))

	const promise = "the hint of a refusal helps"
	hint := s.find(refusal.Error(), "curfew login[^`\n]*")
	s.await(promise, func() error { return u.signIn(hint) })
	u.hold(promise, "db", u.openByCommand)
	u.laptop.must(u.shell("curfew logout"))
}

// awaitServers waits until no server has a login of the visitor.
func (s *site) awaitServers(promise string) {
	for _, c := range s.visitor.held {
		s.await(promise, func() error { return unless(!c.isSeen(), "the server still sees %s", c.label) })
	}
}

// replaceVisitor follows the visitor's kill, once all nodes can answer.
func (s *site) replaceVisitor() {
	s.awaitServers("a kill reaches a node that answers again")
	s.visitor.hangUp()
	s.killed = append(s.killed, s.visitor)
	s.addVisitor()
}

// judgeDrill requires a drill that passes on exactly the site's nodes, as the kill before it has.
func (s *site) judgeDrill(at *node) {
	var report struct{ Nodes []struct{ State string } }
	r := at.runAsAdvised("curfew drill -o json")
	s.require("a drill agrees with a kill", cmp.Or(r.err(), json.Unmarshal([]byte(r.stdout), &report)))

	passed := 0
	for _, n := range report.Nodes {
		if n.State == "passed" {
			passed++
		}
	}
	s.require("a drill covers all nodes", unless(passed == len(s.nodes), "there are %d, but %s", len(s.nodes), r))
}

// judgeKilled tries the keys of all killed users at all nodes, and the password of the locked one on a new laptop.
func (s *site) judgeKilled() {
	for _, u := range s.killed {
		for _, n := range s.nodes {
			state := probe.StateOf(s.useKey(n, u.stolenKey))
			s.require("killed users stay out",
				unless(state == probe.Ended, "a connection of %s to %s %s", u.name, n.name, state))
		}
	}

	s.await("a locked user learns why", func() error {
		s.check(os.RemoveAll(s.guests.path(s.locked.home + "/.config")))
		err := s.locked.signIn(s.loginCommand())
		s.require("locked users stay out", unless(err != nil, "%s has signed in", s.locked.name))
		return unless(strings.Contains(err.Error(), lockReason), "%v", err)
	})
}

// require is expect for a fault that ends the site.
func (s *site) require(promise string, err error) {
	if err != nil {
		s.expect(promise, err)
		s.t.FailNow()
	}
}

// expect records a fault if err is not nil, once for each promise of a site.
func (s *site) expect(promise string, err error) {
	if err == nil || slices.Contains(s.broken, promise) {
		return
	}
	s.broken = append(s.broken, promise)

	last := "setup"
	replay := []string{"laptop-returns"}
	if len(s.history) > 0 {
		last = s.history[len(s.history)-1]
		replay = slices.Clone(s.history)
	}
	if s.outdated {
		replay = append(replay, "upgrade") // makes the site begin with the last release
	}

	fault := fmt.Sprintf("%s breaks %q", last, promise)
	s.results.addFault(fault, fmt.Sprintf("-seed %d -changes %s", s.seed, strings.Join(replay, ",")))
	s.t.Errorf("%s: %v", fault, err)
}

// await requires that a step works within -patience.
func (s *site) await(promise string, step func() error) {
	began := time.Now()
	var last error
	s.require(promise, retry(func() error {
		err := step()
		last = cmp.Or(err, last)
		return err
	}))

	if took := time.Since(began); took > 3*time.Second {
		s.logf("%q took %.0f s; the last error: %v", promise, took.Seconds(), last)
	}
}

// retry repeats a step until it works, for at most -patience. It returns the last error.
func retry(step func() error) error {
	for began := time.Now(); ; {
		err := step()
		waited := time.Since(began)
		if err == nil || waited > *patience {
			return err
		}
		time.Sleep(min(30*time.Millisecond+waited/4, 2*time.Second))
	}
}

// unless returns an error unless a condition holds.
func unless(holds bool, format string, args ...any) error {
	if holds {
		return nil
	}
	return fmt.Errorf(format, args...)
}
