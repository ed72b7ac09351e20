// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// These types are the dimensions of a test case.
type (
	state     string // of the agent at the end of the session
	ending    string // of the session
	transport string // between client and agent; the upstream connection is plain
	class     struct {
		state     state
		ending    ending
		transport transport
		family    int
	}
)

const (
	running state = "running"
	stopped state = "proxy stopped"
	killed  state = "proxy killed"
	frozen  state = "both stopped"

	explicit ending = "kill"
	absolute ending = "absolute"
	idle     ending = "idle"
	byRule   ending = "rule" // only the connection ends

	overTLS transport = "tls"
	spliced transport = "splice"
)

var (
	states     = []state{running, stopped, killed, frozen}
	endings    = []ending{explicit, absolute, idle, byRule}
	transports = []transport{overTLS, spliced}
	families   = []int{4, 6}
)

func (c class) address() string {
	return net.JoinHostPort(agentAddr[c.family], map[transport]string{overTLS: "7001", spliced: "7002"}[c.transport])
}

// round is one session with one connection.
type round struct {
	class
	number uint64 // identifies the connection at the upstream
	from   netip.Addr
	key    *client.Key
	roots  *x509.CertPool
	id     session.ID
	due    session.Instant // planned time of the end
	latest session.Instant // the session may not last longer, whatever deadline the kernel has

	rand        *rand.Rand
	idleTimeout time.Duration // or 0

	client, upstream *end
	flows            [2]flow

	since    session.Instant // start of the measured delay
	deadline session.Instant // no payload may pass after this time
	goodbye  session.Instant // from then on, the proxy process can tell the client; 0: never
	counts   bool            // the agent was in the planned state at the end
}

// plan chooses the time of the end and the idle timeout. The end is often shortly after the agent stops.
func (r *round) plan(at session.Instant) {
	after := time.Duration(r.rand.Int64N(int64(1300 * time.Millisecond)))
	if r.rand.IntN(4) == 0 {
		after = 5*time.Millisecond + after/50
	}
	r.due = at.Add(after)

	if r.ending == idle {
		r.idleTimeout = leadTime
	}
}

// ttl returns the length of a session that begins now.
func (r *round) ttl() time.Duration {
	if r.ending == absolute {
		return r.due.Sub(now())
	}
	return time.Hour
}

// open creates the session and its connection, whose ends neither send nor read yet.
func (r *round) open(f *fixture, ttl, idleTimeout time.Duration) error {
	if err := r.createSession(f, ttl, idleTimeout); err != nil {
		return err
	}
	return r.meet(f, r.rand)
}

func (r *round) createSession(f *fixture, ttl, idleTimeout time.Duration) error {
	var err error
	if r.key, err = client.NewKey(); err != nil {
		return err
	}
	req := api.CreateSessionRequest{Subject: fmt.Sprintf("round%d", r.number), Key: r.key.ID(), TTL: api.Seconds(ttl), Idle: api.Seconds(idleTimeout)}
	if r.ending == byRule { // see allow
		req.Name = wallOf(r.due).Format(time.RFC3339Nano)
	}
	if r.transport == spliced {
		req.BindAddrs = []netip.Addr{r.from}
	}
	made, err := f.agent.Control.CreateSession(f.t.Context(), req)
	if err != nil {
		return err
	}
	r.id = made.Session.ID
	r.latest = now().Add(ttl)
	r.roots = x509.NewCertPool()
	r.roots.AppendCertsFromPEM([]byte(made.CA))
	return nil
}

// meet connects both ends without starting their traffic.
func (r *round) meet(f *fixture, rnd *rand.Rand) error {
	arrived := f.upstream.expect(r.number)
	tcp, conn, err := r.dial(f)
	if err != nil {
		return err
	}
	var far *net.TCPConn
	select {
	case far = <-arrived:
	case <-time.After(timeout):
		return errors.New("the connection does not reach the upstream")
	}
	_ = conn.SetDeadline(time.Time{}) // a read on a closed connection fails later
	r.flows = [2]flow{
		{addrPort(tcp.RemoteAddr()), addrPort(tcp.LocalAddr())},
		{addrPort(far.RemoteAddr()), addrPort(far.LocalAddr())},
	}
	up, down := &direction{}, &direction{}
	r.client = &end{conn: conn, out: up, in: down, rand: rand.New(rand.NewPCG(rnd.Uint64(), 1))}
	r.upstream = &end{conn: far, out: down, in: up, rand: rand.New(rand.NewPCG(rnd.Uint64(), 2))}
	return nil
}

// dial connects and sends the round's number to the upstream. conn is tcp or TLS over tcp.
func (r *round) dial(f *fixture) (tcp *net.TCPConn, conn net.Conn, err error) {
	if tcp, err = f.client.Dial(r.from.String(), r.address(), timeout); err != nil {
		return nil, nil, err
	}
	conn = tcp
	if r.transport == overTLS {
		conn = tls.Client(tcp, &tls.Config{
			Certificates: []tls.Certificate{r.key.Certificate()}, RootCAs: r.roots, ServerName: "localhost", MinVersion: tls.VersionTLS13,
		})
	}
	hello := binary.BigEndian.AppendUint64(nil, r.number)
	if err = conn.SetDeadline(time.Now().Add(timeout)); err == nil {
		if _, err = conn.Write(hello); err == nil && tcp != nil {
			err = tcp.SetWriteDeadline(time.Time{})
		}
	}
	if err != nil {
		_ = conn.Close() // the first error matters
		return nil, nil, err
	}
	return tcp, conn, nil
}

// traffic chooses the traffic of both ends. The agent stops at the time stop.
func (r *round) traffic(rnd *rand.Rand, stop session.Instant, idleTimeout time.Duration) {
	pick := func() pace { return []pace{small, small, large}[rnd.IntN(3)] } // ends that send small frames continue to send when the peer does not read
	r.client.pace, r.upstream.pace = pick(), pick()
	switch rnd.IntN(5) {
	case 0:
		r.client.pace, r.upstream.pace = asks, answers
	case 1:
		r.client.pace = mute
	case 2:
		r.upstream.pace = mute
	case 3: // one end does not read until about the session's end, so the agent's buffers fill up
		fast, slow := r.client, r.upstream
		if rnd.IntN(2) == 0 {
			fast, slow = slow, fast
		}
		fast.pace = large
		if rnd.IntN(2) == 0 {
			slow.pace = mute
		}
		slow.stallFrom = min(r.due, stop).Add(-200 * time.Millisecond) // the agent must run to fill its buffers
		slow.stallTo = r.due.Add(time.Duration(rnd.Int64N(int64(40*time.Millisecond))) - 20*time.Millisecond)
	}
	if r.ending != idle {
		return
	}
	// The client stops sending at some time. The upstream must send, because a request without an answer counts as activity.
	if r.upstream.pace == mute {
		r.upstream.pace = pick()
	}
	if r.client.pace == mute {
		r.client.pace = pick()
	}
	r.client.pace.until = r.due.Add(-idleTimeout)
}

// wallOf converts an instant. It reads the clocks again if the thread has lost its processor between them.
func wallOf(at session.Instant) time.Time {
	for {
		wall := time.Now()
		if left := at.Sub(now()); time.Since(wall) < rulePrecision/10 {
			return wall.Add(left)
		}
	}
}

func addrPort(a net.Addr) netip.AddrPort {
	ap := a.(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}

func (r *round) ends() map[string]*end {
	return map[string]*end{"client": r.client, "upstream": r.upstream}
}

// over reports whether both ends have seen the end.
func (r *round) over() bool { return r.client.over() && r.upstream.over() }

// bound returns how long an end may take to see the end.
func (r *round) bound() time.Duration {
	if r.state == frozen && r.ending == explicit { // kill --local does not wait for the fuse
		return bounds[stopped]
	}
	return bounds[r.state]
}

// refused returns nil if the agent refuses the key or source address of the ended session.
func (r *round) refused(f *fixture) error {
	_, conn, err := r.dial(f)
	if err != nil {
		return refusal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
		return refusal(err)
	}
	return errors.New("the agent accepts the ended session")
}

// refusal returns nil for an error of the connection, and an error for our own timeout.
func refusal(err error) error {
	if probe.StateOf(err) == probe.Hangs {
		return fmt.Errorf("neither accepted nor refused: %w", err)
	}
	return nil
}

// server is the upstream. It identifies connections by the number that they send first.
type server struct {
	mu         sync.Mutex
	waiting    map[uint64]chan *net.TCPConn
	unexpected []uint64 // numbers of unexpected connections
}

// expect returns a channel that receives the next connection with a number.
func (s *server) expect(number uint64) <-chan *net.TCPConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := make(chan *net.TCPConn, 1)
	s.waiting[number] = c
	return c
}

func (s *server) serve(l *net.TCPListener) {
	for {
		c, err := l.AcceptTCP()
		if err != nil {
			return // closed
		}
		go s.accept(c)
	}
}

func (s *server) accept(c *net.TCPConn) {
	hello := make([]byte, 8)
	_ = c.SetReadDeadline(time.Now().Add(timeout)) // a read on a closed connection fails later
	if _, err := io.ReadFull(c, hello); err != nil {
		_ = c.Close() // the agent refused the connection before the first byte
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	number := binary.BigEndian.Uint64(hello)
	s.mu.Lock()
	defer s.mu.Unlock()
	if to := s.waiting[number]; to != nil {
		delete(s.waiting, number)
		to <- c
		return
	}
	s.unexpected = append(s.unexpected, number)
	_ = c.Close() // unexpected connection
}
