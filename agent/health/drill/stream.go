// SPDX-License-Identifier: Apache-2.0

package drill

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// pace is the time between two messages in each direction. It is also the resolution of the time to the last byte.
	pace = time.Millisecond
	// lead is how long before its deadline a quiet stream begins to flow.
	lead = 100 * time.Millisecond
	// messageSize is that of a session.Instant: each message is the instant at which it was sent.
	messageSize = 8
)

var errBroken = errors.New("the stream broke before it was terminated")

// stream has both ends of a connection through the proxy, and notes what arrives at them.
type stream struct {
	clock     session.Clock
	ends      [2]net.Conn // the client and the upstream
	transport net.Conn    // below the client's TLS

	stop    chan struct{} // closed by close
	working sync.WaitGroup
	over    chan struct{} // closed when both ends have seen the end

	mu       sync.Mutex
	arrivals []arrival
	closedAt []session.Instant // of each end that has seen the end
}

// arrival is a message that has passed the proxy.
type arrival struct{ sent, received session.Instant }

// serveFunc gives the proxy a client's connection, and the address of its upstream.
type serveFunc func(client *net.TCPConn, upstream netip.AddrPort) error

// openStream connects through the proxy. It returns when a message has passed in each direction.
func openStream(ctx context.Context, clock session.Clock, serve serveFunc) (*stream, error) {
	s := &stream{clock: clock, stop: make(chan struct{}), over: make(chan struct{})}

	err := s.connect(ctx, serve)
	for i := 0; err == nil && i < len(s.ends); i++ {
		err = errors.Join(s.send(s.ends[i]), s.receive(s.ends[1-i]))
	}
	if err != nil {
		s.close()
		return nil, err
	}

	for _, end := range s.ends {
		_ = end.SetDeadline(time.Time{}) // fails on a closed socket only
	}
	return s, nil
}

// connect makes both ends. They have the deadline of ctx.
func (s *stream) connect(ctx context.Context, serve serveFunc) error {
	deadline, _ := ctx.Deadline()

	var lc net.ListenConfig
	lc.SetMultipathTCP(false) // the gate does not see such sockets
	l, err := lc.Listen(ctx, "tcp4", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()

	// One listener serves twice: first as that of the proxy, and then as the upstream.
	listener := l.(*net.TCPListener)
	address := listener.Addr().(*net.TCPAddr).AddrPort()
	_ = listener.SetDeadline(deadline) // fails on a closed socket only

	if s.transport, err = new(net.Dialer).DialContext(ctx, "tcp4", address.String()); err != nil {
		return err
	}
	accepted, err := listener.AcceptTCP()
	if err != nil {
		return err
	}
	if accepted.RemoteAddr().String() != s.transport.LocalAddr().String() {
		accepted.Close()
		return errors.New("another process connected to the drill's port")
	}
	if err := serve(accepted, address); err != nil {
		return err
	}

	client := tls.Client(s.transport, &tls.Config{InsecureSkipVerify: true}) // the server is this process
	s.ends[0] = client
	if err := errors.Join(client.SetDeadline(deadline), client.Handshake()); err != nil {
		return fmt.Errorf("handshake: %w", err)
	}

	if s.ends[1], err = listener.Accept(); err != nil {
		return fmt.Errorf("wait for the proxy at the upstream: %w", err)
	}
	return s.ends[1].SetDeadline(deadline)
}

// flow sends messages in both directions after a delay, until the stream ends. It does not wait.
func (s *stream) flow(delay time.Duration) {
	for _, end := range s.ends {
		s.working.Go(func() { s.sendAll(end, delay) })
		s.working.Go(func() { s.receiveAll(end) })
	}
}

func (s *stream) sendAll(to net.Conn, delay time.Duration) {
	timer := time.NewTimer(delay)
	defer timer.Stop()

	for {
		select {
		case <-s.stop:
			return
		case <-timer.C:
		}

		if s.send(to) != nil {
			return
		}
		timer.Reset(pace)
	}
}

func (s *stream) receiveAll(from net.Conn) {
	for s.receive(from) == nil {
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.closedAt = append(s.closedAt, s.clock.Boot())
	if len(s.closedAt) == len(s.ends) {
		close(s.over)
	}
}

// send reads the clock before it writes. So a message with a time after the end was written after the end.
func (s *stream) send(to net.Conn) error {
	_, err := to.Write(binary.BigEndian.AppendUint64(nil, uint64(s.clock.Boot())))
	return err
}

func (s *stream) receive(from net.Conn) error {
	var message [messageSize]byte
	if _, err := io.ReadFull(from, message[:]); err != nil {
		return err
	}
	a := arrival{sent: session.Instant(binary.BigEndian.Uint64(message[:])), received: s.clock.Boot()}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.arrivals = append(s.arrivals, a)
	return nil
}

// measure returns the figures of a stream that is over. Times count from began, and nothing may pass after ended.
func (s *stream) measure(began, ended session.Instant) (figures api.DrilledStream) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, a := range s.arrivals {
		figures.Bytes += messageSize
		if a.sent > ended {
			figures.BytesAfterEnd += messageSize
		}
		figures.LastByte = max(figures.LastByte, api.Seconds(a.received.Sub(began)))
	}

	figures.Closed = max(0, api.Seconds(slices.Max(s.closedAt).Sub(began)))
	if slices.Min(s.closedAt) < min(began, ended) {
		figures.Error = errBroken.Error()
	}
	return figures
}

// close closes both ends, and waits for the goroutines.
func (s *stream) close() {
	close(s.stop)
	for _, conn := range []net.Conn{s.transport, s.ends[1]} {
		if conn != nil {
			conn.Close()
		}
	}
	s.working.Wait()
}
