// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/api"
)

const (
	// maxQueue limits the records that wait for the privileged process. A kill causes one for each of its sessions and connections, all at once.
	maxQueue = 1 << 17
	// longQueue is the length of the queue from which urgent records overtake it.
	longQueue = 4 * maxBatch
	// flushTimeout limits how long the last records can delay the end of the process.
	flushTimeout = 3 * time.Second
	// gapInterval is the least time between two records about gaps. It is also how long Health reports a used-up budget.
	gapInterval = time.Hour
)

var errTooLong = errors.New("the record is too long")

// errQueue means that a record was dropped because too many wait.
var errQueue = errors.New("too many records are waiting to be written")

// Client sends records to the privileged process. Its methods are safe for concurrent use. Run must be running.
type Client struct {
	conn       net.Conn
	queue      chan []byte
	overtaking chan []byte // urgent records, while the queue is long

	mu        sync.Mutex
	next      uint64
	waiting   map[uint64]sent // by the ID of the record
	lastErr   error           // of the last answer, unless that was about a budget
	over      [classes]overBudget
	notedAt   time.Time // of the last record about a gap
	atEnd     func()
	afterEnd  func()
	shares    shares
	overShare overBudget // of a user; the records of others do not clear it
	missing   uint64     // records that were not written
	noted     uint64     // missing, at the time of the last record about a gap
	node      string     // of the last record
}

// sent is a record without an answer.
type sent struct {
	class class
	done  chan error // gets the result; may be nil
}

// overBudget is the last refusal of a class of records. It is zero if a later record had room.
type overBudget struct {
	err error
	at  time.Time
}

// NewClient returns a Client for the client's end of a Pair. It closes end.
func NewClient(end *os.File) (*Client, error) {
	conn, err := net.FileConn(end)
	if err := errors.Join(err, end.Close()); err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	// The first ID is random, because there may be answers for an earlier process.
	return &Client{conn: conn, queue: make(chan []byte, maxQueue), overtaking: make(chan []byte, maxBatch),
		next: rand.Uint64(), waiting: map[uint64]sent{}}, nil
}

// AtEnd makes Run call f when its context is done. Records that f adds are still sent.
func (c *Client) AtEnd(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.atEnd = f
}

// AfterEnd makes Run call f when the privileged process has got the last records. If that has died, f is not called.
func (c *Client) AfterEnd(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.afterEnd = f
}

// Add adds a record later. It does not block: if too many records wait, it drops this one. Connections and
// refusals can fill only half of the queue.
func (c *Client) Add(r api.AuditRecord) {
	id, m := c.message(r, nil)
	if m == nil {
		return
	}
	if !budgets[m[classAt]].essential && len(c.queue) >= cap(c.queue)/2 {
		c.answered(id, errQueue)
		return
	}
	select {
	case c.queue <- m:
	default:
		c.answered(id, errQueue)
	}
}

// AddNow adds urgent records. It returns when all are on the disk, one cannot be written, or ctx is done.
func (c *Client) AddNow(ctx context.Context, records ...api.AuditRecord) error {
	done, queue := make(chan error, len(records)), c.queue
	if len(queue) >= longQueue {
		queue = c.overtaking
	}
	for _, r := range records {
		id, m := c.message(r, done)
		if m == nil {
			continue
		}
		select {
		case queue <- m:
		case <-ctx.Done():
			c.answered(id, errQueue)
		}
	}
	for range records {
		select {
		case err := <-done:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return fmt.Errorf("audit log: %w", ctx.Err())
		}
	}
	return nil
}

// message returns the message for a record, or nil if the record is refused. If done is not nil, it gets the result.
func (c *Client) message(r api.AuditRecord, done chan error) (id uint64, m []byte) {
	text, err := json.Marshal(r)
	if err != nil {
		panic(err) // all types have a JSON form
	}
	c.mu.Lock()
	c.next++
	id, c.node = c.next, r.Node
	c.waiting[id] = sent{classOf(&r), done}
	if len(text) > MaxRecord {
		err = errTooLong
	} else if err = c.shares.take(&r, len(text), time.Now()); err != nil {
		c.overShare = overBudget{err, time.Now()}
	}
	c.mu.Unlock()
	if err != nil {
		c.answered(id, err)
		c.noteGap()
		return id, nil
	}
	m = make([]byte, headerSize, headerSize+len(text))
	binary.NativeEndian.PutUint64(m, id)
	m[versionAt] = messageVersion
	m[classAt] = byte(classOf(&r))
	return id, append(m, text...)
}

// answered notes the result for a record. It ignores records of an earlier process.
func (c *Client) answered(id uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.waiting[id]
	if !ok {
		return
	}
	delete(c.waiting, id)
	switch {
	case err != nil && strings.Contains(err.Error(), errBudget.Error()): // the answer has only the text
		c.over[s.class] = overBudget{err, time.Now()}
	case err != nil:
		c.lastErr = err
	case s.class != classAdmin: // these are also written on a full disk
		c.lastErr, c.over[s.class] = nil, overBudget{}
	default:
		c.over[s.class] = overBudget{}
	}
	if err != nil {
		c.missing++
	}
	if s.done != nil {
		s.done <- err
	}
}

// noteGap adds a record about missing records, when records are written again and the queue is empty. So the trail itself says that it is incomplete.
func (c *Client) noteGap() {
	c.mu.Lock()
	due := c.lastErr == nil && len(c.queue) == 0 && time.Since(c.notedAt) >= gapInterval
	c.mu.Unlock()
	if due {
		c.addGap()
	}
}

// addGap adds a record about missing records, if more are missing than the last such record says.
func (c *Client) addGap() {
	c.mu.Lock()
	due, missing, node := c.missing > c.noted, c.missing, c.node
	if due {
		c.noted, c.notedAt = missing, time.Now()
	}
	c.mu.Unlock()
	if due {
		c.Add(api.AuditRecord{Time: time.Now(), Node: node, Action: api.AuditGap,
			Message: fmt.Sprintf("records lost since the agent started: %d", missing)})
	}
}

// HasUnrecordedGap reports whether records were lost since the last record about a gap.
func (c *Client) HasUnrecordedGap() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.missing > c.noted
}

// noticeRoom forgets the error of a full disk once the disk has room. The next record would show that, too, but a
// quiet node may get none for hours.
func (c *Client) noticeRoom() {
	c.mu.Lock()
	last := c.lastErr
	dir := c.shares.dir
	c.mu.Unlock()

	wasFull := last != nil && strings.Contains(last.Error(), unix.ENOSPC.Error()) // the answer has only the text
	if !wasFull || !hasRoom(dir) {
		return
	}

	c.mu.Lock()
	if c.lastErr == last {
		c.lastErr = nil
	}
	c.mu.Unlock()
	c.noteGap()
}

// hasRoom reports whether the disk of dir can take a new file with its reserve.
func hasRoom(dir string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil {
		return false
	}

	hasInodes := fs.Ffree > 0 || fs.Files == 0 // some file systems do not count them
	return hasInodes && fs.Bavail*uint64(fs.Bsize) >= 2*reserve
}

// Health returns an error while records are missing in the trail.
func (c *Client) Health() error {
	c.noticeRoom()

	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.lastErr
	for _, over := range append(c.over[:], c.overShare) {
		if err == nil && time.Since(over.at) < gapInterval {
			err = over.err
		}
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("%d records are missing from the audit log: %w", c.missing, err)
}

// Run sends the records and receives the answers, until ctx is done. Records that wait then are still sent.
func (c *Client) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		err := c.write(ctx)
		c.mu.Lock()
		atEnd, afterEnd := c.atEnd, c.afterEnd
		c.mu.Unlock()
		if atEnd != nil {
			atEnd()
		}
		c.addGap()
		for _, queue := range []chan []byte{c.overtaking, c.queue} {
			for len(queue) > 0 {
				_, _ = c.conn.Write(<-queue) // nothing else can be done with it
			}
		}
		_, lost := c.conn.Write([]byte{0}) // too short for a record, so the server ignores it
		if lost == nil && afterEnd != nil {
			afterEnd()
		}
		return errors.Join(err, c.conn.Close())
	})
	stop := context.AfterFunc(ctx, func() { _ = c.conn.SetWriteDeadline(time.Now().Add(flushTimeout)) }) // fails on a closed connection only
	defer stop()
	group.Go(func() error { return c.read(ctx) })
	return group.Wait()
}

func (c *Client) write(ctx context.Context) error {
	for {
		var m []byte
		select {
		case <-ctx.Done():
			return nil
		case m = <-c.queue:
		case m = <-c.overtaking:
		}
		if _, err := c.conn.Write(m); err != nil {
			return c.lost(ctx, err)
		}
	}
}

// lost records an error, and returns when ctx is done. The privileged process has ended. Package enforcer notices that, too,
// and stops this process.
func (c *Client) lost(ctx context.Context, err error) error {
	c.mu.Lock()
	c.lastErr = err
	c.mu.Unlock()
	<-ctx.Done()
	return nil
}

func (c *Client) read(ctx context.Context) error {
	answer, measuring := make([]byte, 4096), rate.Sometimes{Interval: time.Second}
	for {
		n, err := c.conn.Read(answer)
		if err != nil {
			return c.lost(ctx, err)
		}
		if n < idSize {
			continue
		}
		if n > idSize {
			err = errors.New(string(answer[idSize:n]))
		}
		c.answered(binary.NativeEndian.Uint64(answer), err)
		c.noteGap()
		measuring.Do(c.measure)
	}
}
