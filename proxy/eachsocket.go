// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"net"
	"slices"
	"sync"
)

// eachSocket implements session.Connection.EachSocket.
func (c *conn) eachSocket(use func(fd int) error) error {
	c.mu.Lock()                         // the sockets must not move to a flow meanwhile
	if rest := c.sockets; rest != nil { // only a delivery is left
		c.mu.Unlock()
		return rest.each(use)
	}

	f := c.flow
	if f == nil {
		defer c.mu.Unlock()
		return useSockets(use, c.client, c.upstream)
	}
	c.mu.Unlock()

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil
	}
	return errors.Join(use(f.ends[clientEnd].fd), use(f.ends[upstreamEnd].fd))
}

// useSockets calls use with those of the sockets that are open.
func useSockets(use func(fd int) error, sockets ...*net.TCPConn) (err error) {
	for _, tcp := range sockets {
		if raw, closed := tcp.SyscallConn(); closed == nil {
			_ = raw.Control(func(fd uintptr) { err = errors.Join(err, use(int(fd))) }) // an error means closed
		}
	}
	return err
}

// socketSet has the sockets of a browser's connection, or the delivery of a relay. Each joins before it is tagged, so
// that it misses no change of the deadline. It is safe for concurrent use.
type socketSet struct {
	mu   sync.Mutex
	list []*net.TCPConn
	kept []*socket // those of list that get fillers

	deliveries []*delivery
	dropped    bool // later deliveries are dropped, too
	ending     bool // see noteEnd
}

func (s *socketSet) add(tcp *net.TCPConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, tcp)
}

func (s *socketSet) remove(tcp *net.TCPConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = slices.DeleteFunc(s.list, func(other *net.TCPConn) bool { return other == tcp })
	s.kept = slices.DeleteFunc(s.kept, func(other *socket) bool { return other.tcp == tcp })
}

// keep lets a registered socket of the set get fillers, if its peer takes them.
func (s *socketSet) keep(sock *socket) {
	if !sock.takesFillers {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept = append(s.kept, sock)
}

func (s *socketSet) keptLegs() (legs []keptLeg) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, sock := range s.kept {
		legs = append(legs, keptSocket{socket: sock})
	}
	return legs
}

func (s *socketSet) addDelivery(d *delivery) {
	s.mu.Lock()
	s.deliveries = append(s.deliveries, d)
	dropped := s.dropped
	s.mu.Unlock()

	if dropped {
		d.drop()
	}
}

func (s *socketSet) removeDelivery(d *delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deliveries = slices.DeleteFunc(s.deliveries, func(other *delivery) bool { return other == d })
}

func (s *socketSet) listDeliveries() []*delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.deliveries)
}

// dropDeliveries resets the present deliveries, and all later ones. It does not block.
func (s *socketSet) dropDeliveries() {
	s.mu.Lock()
	s.dropped = true
	s.mu.Unlock()

	for _, d := range s.listDeliveries() {
		d.drop()
	}
}

// noteEnd records that the kernel is about to destroy the sockets. If the browser's goes first, the HTTP server closes
// the others, so they show no error.
func (s *socketSet) noteEnd() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ending = true
}

// isEnding reports whether Curfew ends the connection, in the kernel or by an abort.
func (s *socketSet) isEnding() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ending || s.dropped
}

// each implements session.Connection.EachSocket.
func (s *socketSet) each(use func(fd int) error) error {
	s.mu.Lock()
	list := slices.Clone(s.list)
	s.mu.Unlock()

	err := useSockets(use, list...)
	for _, d := range s.listDeliveries() { // last, because a socket can become one meanwhile
		d.use(func(fd int) { err = errors.Join(err, use(fd)) })
	}
	return err
}
