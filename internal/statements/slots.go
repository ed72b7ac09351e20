// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Each proxy process maps a file with a slot for each database connection, and locks it for as long as it lives. A
// statement costs two stores to memory. A slot has a state of four bytes, and a slotContent in JSON that ends with a
// zero byte. Long content goes on in further slots, whose state stays slotFree.
const (
	slotSize   = 512
	stateSize  = 4
	growBy     = 64 << 10 // a multiple of all page sizes
	slotSuffix = ".slots1"
)

// The states of a slot.
const (
	slotFree uint32 = iota
	slotIdle
	slotBusy
)

// slotContent is the part of an Entry that cannot be found elsewhere after a crash.
type slotContent struct {
	Key, Service, Account string
	Issuer, Subject       string
	Session               session.ID
	Connection, ServerID  uint64
	Target                json.RawMessage `json:",omitempty"`
}

func (c *slotContent) entry() Entry {
	e := Entry{Key: c.Key, Target: c.Target}
	e.Owner.Identity = session.Identity{Issuer: c.Issuer, Subject: c.Subject}
	e.RunningStatement = api.RunningStatement{Session: c.Session, Connection: c.Connection, Service: c.Service,
		Account: c.Account, ServerID: c.ServerID, Count: 1,
		Why: Explain(errors.New("the proxy process stopped while the statement was running"))}
	return e
}

// slotFile is the file of this process.
type slotFile struct {
	dirs    []string      // the first that works gets the file
	created chan struct{} // closed when the file exists

	mu     sync.Mutex
	file   *os.File
	size   int64
	unused []byte           // the rest of the last mapping
	free   map[int][][]byte // by length
}

// Slot tells the next process whether a statement was running on a connection. A nil Slot does nothing. Call its
// methods one at a time.
type Slot struct {
	file   *slotFile
	memory []byte
}

// Watch returns an idle slot for a connection. The caller must call Free.
func (l *List) Watch(e Entry) (*Slot, error) {
	if l.cfg.SlotDir == "" {
		return nil, nil
	}
	content, err := json.Marshal(slotContent{Key: e.Key, Service: e.Service, Account: e.Account,
		Issuer: e.Owner.Identity.Issuer, Subject: e.Owner.Identity.Subject, Session: e.Session,
		Connection: e.Connection, ServerID: e.ServerID, Target: e.Target})
	if err != nil {
		return nil, err
	}

	memory, err := l.slots.take((len(content)/(slotSize-stateSize) + 1) * slotSize)
	if err != nil {
		return nil, err
	}
	for slot := range slices.Chunk(memory, slotSize) {
		content = content[copy(slot[stateSize:], content):]
	}

	s := &Slot{&l.slots, memory}
	s.SetBusy(false)
	return s, nil
}

// SetBusy says whether a statement may run.
func (s *Slot) SetBusy(busy bool) {
	switch {
	case s == nil:
	case busy:
		s.state().Store(slotBusy)
	default:
		s.state().Store(slotIdle)
	}
}

func (s *Slot) state() *atomic.Uint32 { return (*atomic.Uint32)(unsafe.Pointer(&s.memory[0])) }

// Free wipes the slot. It must not be used afterwards.
func (s *Slot) Free() {
	if s == nil {
		return
	}
	s.state().Store(slotFree)
	clear(s.memory)

	s.file.mu.Lock()
	defer s.file.mu.Unlock()
	s.file.free[len(s.memory)] = append(s.file.free[len(s.memory)], s.memory)
}

func (f *slotFile) take(size int) ([]byte, error) {
	if size > growBy {
		return nil, fmt.Errorf("the connection's description is %d bytes long", size)
	}
	f.mu.Lock()
	defer f.mu.Unlock()

	if free := f.free[size]; len(free) > 0 {
		f.free[size] = free[:len(free)-1]
		return free[len(free)-1], nil
	}
	if len(f.unused) < size {
		if err := f.growLocked(); err != nil {
			return nil, err
		}
	}

	memory := f.unused[:size]
	f.unused = f.unused[size:]
	return memory, nil
}

func (f *slotFile) growLocked() (err error) {
	if f.file == nil {
		f.file, err = createInAny(f.dirs)
		if err != nil {
			return err
		}
		f.free = map[int][][]byte{}
		close(f.created)
	}

	// On a full file system, a store into a hole would end the process.
	if _, err := f.file.WriteAt(make([]byte, growBy), f.size); err != nil {
		return err
	}
	f.unused, err = unix.Mmap(int(f.file.Fd()), f.size, growBy, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err == nil {
		f.size += growBy
	}
	return err
}

func createInAny(dirs []string) (f *os.File, err error) {
	for _, dir := range dirs {
		_ = os.Mkdir(dir, 0o700) // it exists, or the next step fails
		f, err = createLocked(filepath.Join(dir, rand.Text()))
		if err == nil {
			break
		}
	}
	return f, err
}

// createLocked makes a file that gets slotSuffix only when it is locked.
func createLocked(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}

	err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
	if err == nil {
		err = os.Rename(path, path+slotSuffix)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(path))
	}
	return f, nil
}

// readSlotsLocked lists the busy connections of processes that have ended. From the slots of a live process, it only
// completes the entries about which that process has been silent.
func (l *List) readSlotsLocked() {
	alsoLive := false
	for _, it := range l.items {
		alsoLive = alsoLive || it.secondHand()
	}

	for _, dir := range l.slots.dirs {
		files, _ := os.ReadDir(dir) // Watch reports if none can be used
		for _, f := range files {
			if filepath.Ext(f.Name()) == slotSuffix {
				l.readSlotFileLocked(filepath.Join(dir, f.Name()), alsoLive)
			}
		}
	}
}

func (l *List) readSlotFileLocked(path string, alsoLive bool) {
	f, err := os.Open(path)
	if err != nil {
		return // the next refresh tries again
	}
	defer f.Close()

	dead := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil
	if !dead && !alsoLive {
		return
	}
	memory, err := io.ReadAll(f)
	if err != nil {
		return
	}

	for ; len(memory) >= slotSize; memory = memory[slotSize:] {
		state := binary.NativeEndian.Uint32(memory)
		var c slotContent
		if state == slotFree || json.Unmarshal(contentOf(memory), &c) != nil {
			continue
		}

		it := l.items[c.Key]
		wanted := it == nil && dead || it != nil && it.secondHand()
		switch {
		case !wanted:
		case state == slotBusy:
			e := c.entry()
			if !dead {
				e.CancelUntil = it.CancelUntil
			}
			l.addLocked(e, 0)
		case !dead && !it.inherited && it.inFirstCancel():
			// This process's relay is about to report whether its cancel stopped the statement.
		default:
			l.endLocked(c.Key, 0)
		}
	}
	if dead {
		_ = os.Remove(path) // a file that stays is only read once more
	}
}

// contentOf returns the content that begins in the first slot of memory.
func contentOf(memory []byte) (content []byte) {
	for ; len(memory) >= slotSize; memory = memory[slotSize:] {
		part, _, ends := bytes.Cut(memory[stateSize:slotSize], []byte{0})
		content = append(content, part...)
		if ends {
			break
		}
	}
	return content
}
