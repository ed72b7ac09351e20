// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/bpf/fuse"
	"github.com/curfew-proxy/curfew/internal/session"
)

// HeartbeatInterval is the time between two heartbeats of the proxy process.
const HeartbeatInterval = 250 * time.Millisecond

// ErrEnforcerGone means that the enforcer has ended. The proxy process must stop, because nothing destroys sockets any more.
var ErrEnforcerGone = errors.New("the enforcer is gone")

// Client is the proxy's end of the message pair. Safe for concurrent use.
type Client struct {
	conn     *net.UnixConn
	raw      syscall.RawConn // of conn
	seq      atomic.Uint32
	stats    atomic.Pointer[Stats]
	drain    chan struct{} // closed when the agent shuts down
	hurry    chan struct{} // closed when it is told so again
	hurried  sync.Once
	reload   chan *Reload
	gone     chan struct{} // closed when the enforcer has ended
	links    chan *os.File // has room for one: see Handovers
	retire   chan struct{} // closed at the commit of an upgrade
	retiring sync.Once

	mu    sync.Mutex
	calls map[uint32]*call // kills without an answer, by seq
}

type call struct {
	want   int
	report Report
	done   chan struct{} // closed when report is complete
}

// Report is the result of a kill.
type Report struct {
	Outcomes []bpf.Outcome // in the order of the request
	Duration time.Duration // in the enforcer
}

// NewClient returns a client for Inherited.Pair, and closes that file. Call Run to receive messages.
func NewClient(f *os.File) (*Client, error) {
	defer f.Close() // FileConn duplicates it
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, fmt.Errorf("message pair: %w", err)
	}
	uc, ok := conn.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(fmt.Errorf("message pair: is a %T", conn), conn.Close())
	}
	raw, err := uc.SyscallConn()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("message pair: %w", err), conn.Close())
	}
	_ = uc.SetWriteBuffer(1 << 20) // for large kills; the default works, too
	return &Client{
		conn: uc, raw: raw, drain: make(chan struct{}), hurry: make(chan struct{}), reload: make(chan *Reload, 1),
		gone: make(chan struct{}), calls: map[uint32]*call{},
		links: make(chan *os.File, 1), retire: make(chan struct{}),
	}, nil
}

// Close closes the pair. Then Run returns.
func (c *Client) Close() error { return c.conn.Close() }

// Drain returns a channel that is closed when the agent shuts down. Then the proxy process must finish its work, call Goodbye and
// exit.
func (c *Client) Drain() <-chan struct{} { return c.drain }

// Hurry returns a channel that is closed after Drain, at a second signal. Then the proxy process must end its connections.
func (c *Client) Hurry() <-chan struct{} { return c.hurry }

// Reload has new settings for the proxy process, which must call Accept or Refuse once.
type Reload struct {
	Settings *os.File // Settings.Content; Accept and Refuse close it

	client *Client
	seq    uint32
}

// Reload returns the channel of new settings.
func (c *Client) Reload() <-chan *Reload { return c.reload }

// Accept tells the enforcer that the settings are in use. The note is for operators, and is cut at 1,023 bytes.
func (r *Reload) Accept(note string) error { return r.answer(typeAccepted, note) }

// Refuse tells the enforcer that the old settings stay in use.
func (r *Reload) Refuse(reason error) error { return r.answer(typeRefused, reason.Error()) }

func (r *Reload) answer(typ messageType, text string) error {
	_ = r.Settings.Close() // read only
	return r.client.send(&message{typ: typ, seq: r.seq, text: printable(text)})
}

// offered passes new settings to the channel. It refuses older ones that still wait there.
func (c *Client) offered(r *Reload) error {
	var err error
	select {
	case old := <-c.reload:
		err = old.Refuse(errors.New("superseded by a newer configuration"))
	default:
	}
	c.reload <- r // has room: only this goroutine sends
	return err
}

// Stats returns the last counters of the enforcer, or nil. They are at most a second old.
func (c *Client) Stats() *Stats { return c.stats.Load() }

// Run receives messages, and sends heartbeats. Before each heartbeat it calls probe, which should take the most important locks: so
// a deadlocked process sends no heartbeats. probe must not wait for anything else. Run returns nil when ctx is done, and
// ErrEnforcerGone when the enforcer has ended.
//
// While Run runs, the kernel kills this process after 12 seconds without a heartbeat. That resets its connections even
// if the enforcer hangs, too.
func (c *Client) Run(ctx context.Context, probe func()) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.receive(ctx) })
	g.Go(func() error { return c.beat(ctx, probe) })
	g.Go(func() error {
		<-ctx.Done()
		return c.conn.SetReadDeadline(time.Unix(1, 0)) // wakes receive
	})
	err := g.Wait()
	close(c.gone)
	return err
}

func (c *Client) beat(ctx context.Context, probe func()) error {
	ticker, err := newQuietTicker(HeartbeatInterval)
	if err != nil {
		return fmt.Errorf("heartbeats: %w", err)
	}
	defer ticker.stop()
	defer context.AfterFunc(ctx, ticker.stop)()

	hangFuse, err := fuse.New()
	if err != nil {
		return fmt.Errorf("heartbeats: %w", err)
	}
	defer hangFuse.Close()

	heartbeat := (&message{typ: typeHeartbeat}).append(nil)
	for {
		if err := hangFuse.Reset(fuse.Timeout); err != nil {
			return fmt.Errorf("heartbeats: %w", err)
		}
		probe()

		// Waiting for a stopped enforcer would blow the fuse of a healthy process. If the pair is full, the enforcer
		// has other messages to read, and each counts as a heartbeat.
		if err := writeIfRoom(c.raw, heartbeat); err != nil {
			return fmt.Errorf("%w: %w", ErrEnforcerGone, err)
		}
		if err := ticker.wait(); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return fmt.Errorf("heartbeats: %w", err)
		}
	}
}

func (c *Client) receive(ctx context.Context) error {
	buf := make([]byte, maxMessage+1)
	var m message
	rights := make([]byte, unix.CmsgSpace(4)) // one descriptor
	for {
		n, oobn, _, _, err := c.conn.ReadMsgUnix(buf, rights)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil || n == 0:
			return ErrEnforcerGone
		}
		if err := m.decode(buf[:n]); err != nil {
			return fmt.Errorf("from the enforcer: %w", err)
		}
		if err := c.handle(&m, rights[:oobn]); err != nil {
			return err
		}
	}
}

// handle handles a message of the enforcer. Rights is its control data.
func (c *Client) handle(m *message, rights []byte) error {
	switch m.typ {
	case typeKilled:
		c.killed(m)
	case typeDrain:
		select {
		case <-c.drain:
			c.hurried.Do(func() { close(c.hurry) })
		default:
			close(c.drain)
		}
	case typeStats:
		stats := m.stats
		c.stats.Store(&stats)
	case typeReload:
		settings, err := receivedFile(rights)
		if err == nil {
			err = c.offered(&Reload{Settings: settings, client: c, seq: m.seq})
		}
		if err != nil {
			return fmt.Errorf("new settings from the enforcer: %w", err)
		}
	case typeHandOver:
		c.linked(rights)
	case typeRetire:
		c.retiring.Do(func() { close(c.retire) })
	default:
		return fmt.Errorf("message of type %d from the enforcer", m.typ)
	}
	return nil
}

// receivedFile returns the only descriptor of a message's control data.
func receivedFile(control []byte) (*os.File, error) {
	list, err := unix.ParseSocketControlMessage(control)
	if err != nil {
		return nil, err
	}
	if len(list) != 1 {
		return nil, fmt.Errorf("%d control messages, want 1", len(list))
	}
	fds, err := unix.ParseUnixRights(&list[0])
	if err != nil {
		return nil, err
	}
	if len(fds) != 1 { // there was room for one
		return nil, fmt.Errorf("%d descriptors, want 1", len(fds))
	}
	return os.NewFile(uintptr(fds[0]), "settings"), nil
}

func (c *Client) killed(m *message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.calls[m.seq]
	if k == nil {
		return // Kill has returned
	}
	k.report.Outcomes = append(k.report.Outcomes, m.outcomes...)
	k.report.Duration = m.duration
	if !m.more {
		delete(c.calls, m.seq)
		close(k.done)
	}
}

// Kill makes the enforcer destroy sockets of a session, and check that they are gone. Shut the session's gate first (Tagger.End).
// An error means that the outcome is unknown: ErrEnforcerGone, or the error of ctx.
func (c *Client) Kill(ctx context.Context, number uint64, sockets []session.Socket) (Report, error) {
	if len(sockets) == 0 {
		return Report{}, nil
	}
	seq := c.seq.Add(1)
	k := &call{want: len(sockets), done: make(chan struct{})}
	c.mu.Lock()
	c.calls[seq] = k
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.calls, seq)
	}()
	for rest := sockets; len(rest) > 0; {
		n := min(len(rest), maxSockets)
		m := message{typ: typeKill, seq: seq, number: number, sockets: rest[:n], more: n < len(rest)}
		if err := c.send(&m); err != nil {
			return Report{}, fmt.Errorf("kill session %d: %w", number, err)
		}
		rest = rest[n:]
	}
	select {
	case <-k.done:
	case <-c.gone:
		return Report{}, fmt.Errorf("kill session %d: %w", number, ErrEnforcerGone)
	case <-ctx.Done():
		return Report{}, fmt.Errorf("kill session %d: %w", number, context.Cause(ctx))
	}
	if len(k.report.Outcomes) != k.want {
		return Report{}, fmt.Errorf("kill session %d: %d outcomes for %d sockets", number, len(k.report.Outcomes), k.want)
	}
	return k.report, nil
}

// Ready tells the enforcer that the proxy process serves. From then on the enforcer expects heartbeats.
func (c *Client) Ready() error { return c.send(&message{typ: typeReady}) }

// Goodbye tells the enforcer that the proxy process has drained, and is about to exit.
func (c *Client) Goodbye() error { return c.send(&message{typ: typeGoodbye}) }

// send sends one message.
func (c *Client) send(m *message) error {
	if err := writeQuietly(c.raw, m.append(make([]byte, 0, headerLen+len(m.sockets)*socketLen))); err != nil {
		return fmt.Errorf("%w: %w", ErrEnforcerGone, err)
	}
	return nil
}

// printable returns text for a message: one line of printable ASCII, with question marks for other characters.
func printable(text string) string {
	b := []byte(strings.Join(strings.Fields(text), " "))
	b = b[:min(len(b), textLen-1)]
	for i, c := range b {
		if c < ' ' || c > '~' {
			b[i] = '?'
		}
	}
	return string(b)
}
