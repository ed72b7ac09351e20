// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const fillerFile = "/var/lib/other-data"

// pauseHost freezes the processes of a node. Unlike those of a virtual machine, its kernel and its clocks go on.
// In a cluster, the pause lasts for a kill and a drill, and until another node has noticed it.
func (s *site) pauseHost() {
	i := s.random.IntN(len(s.nodes))
	paused := s.nodes[i]
	witness := s.nodes[(i+1)%len(s.nodes)]
	length := time.Duration(1+s.random.IntN(15)) * time.Second // the longest ones cost the proxy process its life
	if hasMember(s) {
		s.connectVisitor()
	}

	s.logf("%s pauses for at least %v", paused.name, length)
	s.check(paused.freeze())
	over := time.After(length)

	if hasMember(s) {
		for _, r := range []result{s.killVisitor(witness, time.Second), witness.run("curfew drill")} {
			isNamed := strings.Contains(r.text(), paused.name)
			s.require("a report names a silent node", unless(r.code == 3 && isNamed, "%s", r))
		}
		witness.awaitProblem("no (response|answer) from " + regexp.QuoteMeta(paused.name))
	}

	<-over
	s.check(paused.thaw())
	if hasMember(s) {
		s.replaceVisitor()
	}
}

// starveMember lets a member run for a tenth of the time, while users connect and one is killed.
func (s *site) starveMember() {
	n := pick(s.random, s.nodes[1:])
	s.logf("%s is short of CPU", n.name)

	ctx, cancel := context.WithCancel(s.t.Context())
	var throttle errgroup.Group
	throttle.Go(func() (err error) {
		for err == nil && ctx.Err() == nil {
			err = n.freeze()
			time.Sleep(450 * time.Millisecond)
			err = errors.Join(err, n.thaw())
			time.Sleep(50 * time.Millisecond)
		}
		return err
	})
	defer func() {
		cancel()
		s.check(throttle.Wait())
	}()

	s.connectVisitor()
	s.killVisitor(s.first(), 5*time.Second)
	s.replaceVisitor()
}

// fillDisk fills the disk of the node that users name. The hints must lead the operator to make room.
func (s *site) fillDisk() {
	gw := s.first()
	gw.run("head -c 64M /dev/zero >" + fillerFile) // fails when the disk is full
	gw.awaitProblem("disk")

	// Sessions of jobs use up the free pages in the agent's files. Those of another node keep arriving after that.
	s.nodes[len(s.nodes)-1].run(`for i in $(seq 80); do
		curfew sessions create --subject job$i --ttl 10m --out "$(mktemp -d -p /run)/job" || break
	done`)

	if len(s.gateways()) > 1 {
		s.await("one full disk stops no sign-in", func() (err error) {
			for i := 0; i < 5 && err == nil; i++ { // a single one may find a free page
				err = s.visitor.signIn("curfew login")
			}
			return err
		})
	}

	s.connectVisitor()
	s.killVisitor(gw, *patience)
	s.awaitServers("a kill works on a full disk")
	s.followHints()
	s.replaceVisitor()
}

// cutPower switches all hosts off at once. The youngest nodes come back, but no majority. Their hints must lead the
// operator to the others.
func (s *site) cutPower() {
	for _, n := range s.hosts() {
		n.unplug()
	}
	for _, n := range s.hosts() {
		n.losePower()
	}

	split := len(s.nodes) - max(1, (len(s.nodes)-1)/2)
	off := s.nodes[:split]
	back := s.nodes[split:]
	for _, n := range back {
		n.start()
	}
	if hasConnector(s) {
		s.connector.start()
	}

	if len(off) > 1 {
		s.await("a waiting node says what it needs", func() error { return judgeWaiting(back, off) })
	}
}

// judgeWaiting checks the words of a node that waits for a majority. No node that is back is an authority.
func judgeWaiting(back, off []*node) error {
	n := back[0]
	p := n.awaitProblem("cluster")
	listed := n.run("curfew nodes")
	deniesPeer := len(back) > 1 && strings.Contains(p.Text+listed.text(), "not reached another")

	var refusal error
	if strings.Contains(p.Hint, "curfew cluster remove") && !strings.Contains(p.Hint, "authority") {
		refusal = n.run("curfew cluster remove " + off[0].hostname).err()
	}

	return errors.Join(
		unless(slices.ContainsFunc(off, p.names), "%q names no missing member", p),
		unless(!deniesPeer, "%s runs, but %s", back[1%len(back)].name, listed),
		unless(refusal == nil, "the hint is %q, but %v", p.Hint, refusal))
}
