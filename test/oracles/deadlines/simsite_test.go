// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/memnet"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// simulation is a site in simulated time. Its hosts have the agent's real parts, but no kernel and no relay.
type simulation struct {
	engineServer
	t        *testing.T
	net      *memnet.Network
	socket   *net.TCPConn // stands for all sockets
	settings atomic.Pointer[settings]
	hosts    [hosts]*simHost
	lastID   uint64
}

// unusedSocket must be called outside of simulated time.
func unusedSocket(t *testing.T) *net.TCPConn {
	c, err := net.Dial("tcp", peers.StartEcho(t))
	kit.Check(t, err)
	t.Cleanup(func() { c.Close() })
	return c.(*net.TCPConn)
}

func startSimulation(t *testing.T, seed uint64, socket *net.TCPConn) *simulation {
	s := &simulation{t: t, socket: socket,
		net: memnet.New(memnet.Config{Seed: seed, Latency: 300 * time.Microsecond, Jitter: 2 * time.Millisecond})}
	s.settings.Store(new(firstSettings(simulated)))
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the last timers
	memnet.ServeHTTP(t, s)

	for i := range hosts {
		s.hosts[i] = &simHost{site: s, name: fmt.Sprint("host", i), dir: t.TempDir(),
			addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 7946)}
		kit.Check(t, os.Chmod(s.hosts[i].dir, 0o700))
	}
	for i := range hosts {
		s.start(i, true)
		t.Cleanup(func() { s.stop(i, false) })
		time.Sleep(1234 * time.Millisecond) // so their clocks differ
	}
	s.awaitCluster()
	return s
}

func keyOf(user string) session.Key { return sha256.Sum256([]byte(user)) }

const simulatedIssuer = "https://provider.test"

func (s *simulation) signIn(user string, host int) error {
	p := s.hosts[host].process
	next := session.Session{Key: keyOf(user), Identity: session.Identity{Issuer: simulatedIssuer, Subject: user},
		IdleTimeout: s.settings.Load().idle, Validated: session.OriginTime(p.host.Boot())}
	if old, err := p.table.ByKey(next.Key); err == nil {
		next.Supersedes = old.ID
	}

	_, err := p.table.Create(next, s.settings.Load().absolute)
	return err
}

// connect takes the steps of the proxy.
func (s *simulation) connect(user string, host, service int) stream {
	p := s.hosts[host].process
	stream := &simStream{}
	found, err := p.table.ByKey(keyOf(user))

	s.lastID++
	c := session.NewConnection(found.ID)
	c.ID = s.lastID
	c.Service = serviceNames[service]
	c.Since = p.host.Boot()
	c.Relay = stream

	if err == nil {
		_, err = p.authorizer.Authorize(found, c.Service, c.Source)
	}
	if err == nil {
		stream.release, err = p.terminator.Register(c, s.socket, s.socket)
	}
	if err != nil {
		stream.noteEnd()
		return stream
	}

	stream.worked = at(time.Now())
	stream.begin(s.t.Context(), simulated.unit/10, c.Activity.NoteUse)
	return stream
}

// simStream implements stream and session.Relay. It carries data for as long as it is open.
type simStream struct {
	worker
	release func(session.Reason, error) // nil if it was refused
	once    sync.Once
}

func (s *simStream) state() (passed, ended time.Time) {
	s.notePassed(time.Now())
	return s.worker.state()
}

func (s *simStream) close() {
	s.notePassed(time.Now())
	s.noteEnd()
	if s.release != nil {
		s.once.Do(func() { s.release(session.ReasonClientClosed, nil) })
	}
}

func (s *simStream) Abort()                         { go s.close() }
func (s *simStream) Goodbye(error, func(bool)) bool { return false }

func (s *simulation) reload(next settings) {
	s.settings.Store(&next)
	for _, h := range s.hosts {
		if p := h.process; p != nil {
			p.usePolicy()
			p.parts.Go(func() { p.authorizer.ReviewAll(p.ctx) })
		}
	}
}

func (s *simulation) setNetwork(host int, connected bool) {
	for _, other := range s.hosts {
		if own := s.hosts[host].name; other.name != own {
			s.net.Cut(own, other.name, !connected)
			s.net.Cut(other.name, own, !connected)
		}
	}
}

func (s *simulation) stop(host int, orderly bool)   { s.hosts[host].stop(orderly) }
func (s *simulation) start(host int, rebooted bool) { s.hosts[host].start(rebooted) }

// awaitCluster gives the members the time to find each other, and to compare their sessions.
func (s *simulation) awaitCluster() {
	time.Sleep(20 * time.Second)
	for _, h := range s.hosts {
		if !h.process.engine.Ready() {
			s.t.Fatalf("%s is not ready", h.name)
		}
	}
}
