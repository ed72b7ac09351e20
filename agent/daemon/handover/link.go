// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Limits of a link, in bytes.
const (
	maxFromRelay = 8 << 20   // a message of a process that only relays
	maxMessage   = 512 << 20 // any other message; lists of all sessions are the largest
	maxQueued    = 640 << 20 // that wait for a peer that does not read
	frameCost    = 256       // counts for each frame in the queue, besides its body
)

const (
	// detachTimeout is how long a peer may keep detach waiting in the middle of a message.
	detachTimeout = 500 * time.Millisecond
	// againPause is the time until a call is repeated.
	againPause = 5 * time.Millisecond
)

var (
	errDetached = errors.New("the link was handed to another process")
	errBacklog  = errors.New("the other process isn't reading")
)

// link connects two proxy processes. Sending never blocks. It is safe for concurrent use, with one reader.
type link struct {
	conn    *net.UnixConn
	maxBody uint32
	closed  chan struct{} // closed when err is set

	mu        sync.Mutex
	changed   sync.Cond // queue, queued or err have changed
	queue     []*frame
	queued    int // bytes of the frames that are not written yet
	err       error
	lastID    uint64
	calls     map[uint64]func(*frame) // of this process, by ID
	open      map[uint64]bool         // calls of the peer that have no reply yet
	inFrame   bool                    // the reader has read a part of a frame
	detaching bool
}

// linkOf returns the link on a socket, and closes the file.
func linkOf(f *os.File) (*link, error) {
	defer f.Close() // the link has its own
	conn, err := net.FileConn(f)
	if unixConn, ok := conn.(*net.UnixConn); ok {
		return newLink(unixConn), nil
	}
	return nil, fmt.Errorf("the link to the other process is not a Unix socket: %w", err)
}

func newLink(conn *net.UnixConn) *link {
	// The first ID is random, because replies to an earlier process can arrive.
	l := &link{conn: conn, maxBody: maxMessage, closed: make(chan struct{}), lastID: rand.Uint64() >> 1,
		calls: map[uint64]func(*frame){}, open: map[uint64]bool{}}
	l.changed.L = &l.mu
	go l.write()
	return l
}

func (l *link) write() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.err == nil {
		if len(l.queue) == 0 {
			l.changed.Wait()
			continue
		}
		f := l.queue[0]
		l.queue[0], l.queue = nil, l.queue[1:]
		l.mu.Unlock()
		err := f.write(l.conn)
		l.mu.Lock()
		if l.queued -= len(f.body) + frameCost; err != nil {
			l.closeLocked(err)
		}
		l.changed.Broadcast()
	}
}

// close ends the link. Frames that are not written yet are lost.
func (l *link) close(why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closeLocked(why)
}

func (l *link) closeLocked(why error) {
	if l.err != nil {
		return
	}
	l.err = why
	_ = l.conn.Close() // why is more important
	for _, f := range l.queue {
		f.close()
	}
	l.queue = nil
	close(l.closed)
	l.changed.Broadcast()
}

// tell sends a message that has no reply.
func (l *link) tell(k kind, value any, sockets ...syscall.Conn) error {
	return l.send(k, 0, value, sockets...)
}

func (l *link) send(k kind, id uint64, value any, sockets ...syscall.Conn) error {
	f, err := newFrame(k, id, value, sockets...)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queueLocked(f)
}

func (l *link) queueLocked(f *frame) error {
	if l.queued > maxQueued {
		l.closeLocked(errBacklog)
	}
	if l.err != nil {
		f.close()
		return l.err
	}
	l.queue, l.queued = append(l.queue, f), l.queued+len(f.body)+frameCost
	l.changed.Broadcast()
	return nil
}

// flush waits until all frames are written.
func (l *link) flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.err == nil && l.queued > 0 {
		l.changed.Wait()
	}
	return l.err
}

// read returns the next frame. After stopReading it returns errDetached.
func (l *link) read() (*frame, error) {
	f, start, err := beginFrame(l.conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, errDetached
	} else if err != nil {
		return nil, err
	}
	l.setInFrame(true)
	defer l.setInFrame(false)
	if err := f.finish(l.conn, start, l.maxBody); err != nil {
		f.close()
		return nil, err
	}
	return f, nil
}

func (l *link) setInFrame(inFrame bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inFrame = inFrame; l.detaching {
		l.interruptLocked()
	}
}

// stopReading makes read return between two frames.
func (l *link) stopReading() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.detaching = true
	l.interruptLocked()
}

func (l *link) interruptLocked() {
	deadline := time.Unix(1, 0)
	if l.inFrame {
		deadline = time.Now().Add(detachTimeout)
	}
	_ = l.conn.SetReadDeadline(deadline) // fails on a closed link only
}

// detach makes the link ready for another process, after read has returned errDetached. The peer repeats the calls
// that have no reply yet.
func (l *link) detach() error {
	_ = l.conn.SetWriteDeadline(time.Now().Add(detachTimeout)) // fails on a closed link only
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.open {
		_ = l.queueLocked(&frame{kind: kindAgain, id: id}) // l.err says so
	}
	clear(l.open)
	for l.err == nil && l.queued > 0 {
		l.changed.Wait()
	}
	if l.err != nil {
		return l.err
	}
	l.err = errDetached
	close(l.closed)
	l.changed.Broadcast()
	return nil
}

// expect reads the next frame, which must be of a kind, into a value.
func (l *link) expect(k kind, into any) error {
	f, err := l.read()
	if err != nil {
		return err
	}
	defer f.close()
	if f.kind != k {
		return fmt.Errorf("received message %d, expected %d", f.kind, k)
	}
	return f.decode(into)
}

// serve reads until an error, and passes all frames but replies to handle. It then closes their descriptors.
func (l *link) serve(handle func(*frame) error) error {
	for {
		f, err := l.read()
		if err != nil {
			return err
		}
		if f.kind == kindReply || f.kind == kindAgain {
			l.mu.Lock()
			replied := l.calls[f.id]
			l.mu.Unlock()
			if replied != nil {
				replied(f)
			}
		} else {
			err = handle(f)
		}
		if f.close(); err != nil {
			return err
		}
	}
}

// ask begins a call. The reader passes the replies to replied, which must not block, until forget is called.
func (l *link) ask(k kind, value any, replied func(*frame), sockets ...syscall.Conn) (forget func(), err error) {
	l.mu.Lock()
	l.lastID++
	id := l.lastID
	l.calls[id] = replied
	l.mu.Unlock()
	forget = func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.calls, id)
	}
	if err := l.send(k, id, value, sockets...); err != nil {
		forget()
		return nil, err
	}
	return forget, nil
}

// withSocket is a reply that comes with a socket.
type withSocket interface{ takeSocket(*frame) error }

// call waits for the reply to a call, and decodes it.
func (l *link) call(ctx context.Context, k kind, value, into any, sockets ...syscall.Conn) error {
	for {
		f, err := l.callOnce(ctx, k, value, sockets)
		if err != nil {
			return err
		}
		if f.kind == kindReply {
			return decodeReply(f, into)
		}
		f.close()
		time.Sleep(againPause)
	}
}

func decodeReply(f *frame, into any) error {
	defer f.close()
	err := f.decode(into)
	if reply, ok := into.(withSocket); ok && err == nil {
		return reply.takeSocket(f)
	}
	return err
}

// callOnce returns the first reply, which the caller must close.
func (l *link) callOnce(ctx context.Context, k kind, value any, sockets []syscall.Conn) (*frame, error) {
	replies, gone := make(chan *frame), make(chan struct{})
	defer close(gone)
	forget, err := l.ask(k, value, func(f *frame) {
		select {
		case replies <- &frame{kind: f.kind, body: f.body, files: f.files}:
			f.files = nil
		case <-gone: // the caller takes the reply at once, or returns
		}
	}, sockets...)
	if err != nil {
		return nil, err
	}
	defer forget()
	select {
	case f := <-replies:
		return f, nil
	case <-l.closed:
		return nil, l.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// begin notes a call of the peer that gets its reply later. It returns false if limit calls are open already.
func (l *link) begin(id uint64, limit int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.open) >= limit || l.open[id] {
		return false
	}
	l.open[id] = true
	return true
}

// finish replies to a call from begin, unless detach has done so. A nil value makes the peer repeat the call.
func (l *link) finish(id uint64, value any, sockets ...syscall.Conn) {
	f, err := newFrame(kindReply, id, value, sockets...)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.closeLocked(err)
	} else if l.open[id] {
		if delete(l.open, id); value == nil {
			f.kind = kindAgain
		}
		_ = l.queueLocked(f) // the reader notices
	} else {
		f.close()
	}
}
