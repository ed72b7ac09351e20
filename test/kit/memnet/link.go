// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// These are errors of Send, Dial and streams.
var (
	ErrClosed  = errors.New("node is closed")
	ErrSelf    = errors.New("peer is this node")
	ErrSize    = errors.New("packet is empty or larger than 64 KiB")
	ErrName    = errors.New("name is empty or differs from that at the address")
	ErrTimeout = errors.New("no answer")
	ErrLost    = errors.New("link lost")
)

// link is an authenticated connection between two nodes.
//
// attempt ──both directions work──> up ──one direction fails for 10 s, or a node closes──> broken
type link struct {
	a, b    *Node
	broken  bool
	blocked *time.Timer // breaks the link; nil: both directions work
	conns   map[*conn]bool
}

// other returns the node at the other end.
func (l *link) other(n *Node) *Node {
	if n == l.a {
		return l.b
	}
	return l.a
}

func (n *Network) linkLocked(from, to string) *link { return n.links[direction{from, to}] }

func (n *Network) makeLocked(a, b *Node) {
	l := &link{a: a, b: b, conns: map[*conn]bool{}}
	d := direction{a.name, b.name}
	n.links[d], n.links[d.reverse()] = l, l
	n.checkLinkLocked(d, l) // checks only this link, because a thousand nodes have half a million
}

// checkLocked checks all links after a change of the network.
func (n *Network) checkLocked() {
	for d, l := range n.links {
		n.checkLinkLocked(d, l)
	}
}

func (n *Network) checkLinkLocked(d direction, l *link) {
	passes := n.passesBothLocked(d)
	switch {
	case passes && l.blocked != nil:
		l.blocked.Stop()
		l.blocked = nil
	case !passes && l.blocked == nil:
		var timer *time.Timer
		timer = time.AfterFunc(idleLimit, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			if l.blocked == timer {
				n.breakLocked(l)
			}
		})
		l.blocked = timer
	}
}

// breakLocked breaks a link and its streams.
func (n *Network) breakLocked(l *link) {
	if l.broken {
		return
	}
	l.broken = true
	if l.blocked != nil {
		l.blocked.Stop()
	}
	d := direction{l.a.name, l.b.name}
	delete(n.links, d)
	delete(n.links, d.reverse())
	for c := range l.conns {
		c.changeLocked()
	}
}

// try identifies an attempt to reach a name, or any node at an address.
type try struct{ from, name, addr string }

// attempt is an attempt to create a link, with the data that waits for it.
type attempt struct {
	try
	node  *Node // the node that needs the link
	addr  string
	until time.Time
	retry time.Duration
	done  chan struct{} // closed at the end of the attempt
	peer  *Node         // the node that was reached; nil: none
	err   error
	queue []func(to *Node)
}

// attemptLocked returns the current attempt or starts a new one.
func (n *Network) attemptLocked(from *Node, name, addr string) *attempt {
	key := try{from: from.name, name: name}
	if name == "" {
		key.addr = addr
	}
	if a := n.tries[key]; a != nil {
		return a
	}
	a := &attempt{try: key, node: from, addr: addr, until: time.Now().Add(linkTimeout), retry: hello, done: make(chan struct{})}
	n.tries[key] = a
	n.tryLocked(a)
	return a
}

// tryLocked sends a hello. It tries again until there is an answer or the attempt has timed out.
func (n *Network) tryLocked(a *attempt) {
	peer := n.atLocked(a.addr)
	wait, answered := min(a.retry, time.Until(a.until)), false
	if peer != nil {
		d := direction{a.from, peer.name}
		if n.passesBothLocked(d) && !n.lostLocked(d) && !n.lostLocked(d.reverse()) {
			wait, answered = n.delayLocked()+n.delayLocked(), true
		}
	}
	a.retry *= 2
	time.AfterFunc(wait, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		switch l := n.linkLocked(a.from, a.name); {
		case n.tries[a.try] != a: // the node was closed
		case l != nil: // the peer created the link first
			n.endLocked(a, l.other(a.node), nil)
		case answered && !peer.closed && n.passesBothLocked(direction{a.from, peer.name}):
			n.answeredLocked(a, peer)
		case !time.Now().Before(a.until):
			n.endLocked(a, nil, fmt.Errorf("%s: %w", a.addr, ErrTimeout))
		default:
			n.tryLocked(a)
		}
	})
}

// answeredLocked checks the name of the node that has answered.
func (n *Network) answeredLocked(a *attempt, peer *Node) {
	switch {
	case peer == a.node:
		n.endLocked(a, nil, ErrSelf)
	case a.name != "" && a.name != peer.name:
		n.endLocked(a, nil, fmt.Errorf("%s at %s: %w", a.name, a.addr, ErrName))
	default:
		if n.linkLocked(a.from, peer.name) == nil {
			n.makeLocked(a.node, peer)
		}
		n.endLocked(a, peer, nil)
	}
}

func (n *Network) endLocked(a *attempt, peer *Node, err error) {
	delete(n.tries, a.try)
	a.peer, a.err = peer, err
	close(a.done)
	if err != nil {
		return // waiting data is lost
	}
	for _, send := range slices.Clip(a.queue) {
		send(peer)
	}
}
