// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/net/quota"
)

// pipe is the buffer of a splice. Pipes in the pool are empty.
type pipe struct{ r, w int }

// pipeSize is the wanted size of pipes. The kernel may refuse it if the user has many pipes.
const pipeSize = 1 << 18

var pipes = sync.Pool{New: func() any { return nil }}

func getPipe() (*pipe, error) {
	if p, ok := pipes.Get().(*pipe); ok {
		return p, nil
	}
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
		return nil, fmt.Errorf("pipe: %w", err)
	}
	p := &pipe{fds[0], fds[1]}
	if err := quota.CheckDescriptor(uintptr(max(p.r, p.w)), quota.Service); err != nil {
		p.close()
		return nil, fmt.Errorf("pipe: %w", err)
	}
	_, _ = unix.FcntlInt(uintptr(p.r), unix.F_SETPIPE_SZ, pipeSize) // the default size works, too
	runtime.SetFinalizer(p, (*pipe).close)                          // the pool can drop pipes
	return p, nil
}

func (p *pipe) close() {
	runtime.SetFinalizer(p, nil)
	unix.Close(p.r)
	unix.Close(p.w)
}

// splicer moves payload between two sockets without copying it to user space. It holds a pipe only while that has data.
type splicer struct {
	dst, src *socket
	pipe     *pipe
	n        int
	err      error
}

// splice is pump for two plain legs. It returns io.EOF at the end of src.
func splice(dst, src *plainLeg, note func(int)) error {
	s := &splicer{dst: dst.sock, src: src.sock}
	for {
		if err := s.fill(); err != nil {
			if err == io.EOF {
				return err
			}
			return &legError{src, err}
		}
		note(s.n)
		if err := s.drain(); err != nil {
			s.pipe.close() // it still has data
			return &legError{dst, err}
		}
		pipes.Put(s.pipe)
		s.pipe = nil
	}
}

const spliceFlags = unix.SPLICE_F_NONBLOCK | unix.SPLICE_F_MOVE

// fill waits for payload, and moves it into a pipe.
func (s *splicer) fill() error {
	err := s.src.raw.Read(func(fd uintptr) bool {
		if s.pipe, s.err = getPipe(); s.err != nil {
			return true
		}
		s.n, s.err = spliceRetry(int(fd), s.pipe.w, pipeSize)
		if s.err != nil || s.n == 0 {
			pipes.Put(s.pipe)
			s.pipe = nil
		}
		return s.err != unix.EAGAIN
	})
	switch {
	case err != nil:
		return err
	case s.err != nil:
		return opError(s.src.tcp, "splice", s.err)
	case s.n == 0:
		return s.src.endOfStream()
	}
	return nil
}

// drain writes the payload in the pipe.
func (s *splicer) drain() error {
	err := s.dst.raw.Write(func(fd uintptr) bool {
		s.dst.writing.Lock()
		defer s.dst.writing.Unlock()
		for s.n > 0 {
			n, err := spliceRetry(s.pipe.r, int(fd), s.n)
			if err == unix.EAGAIN {
				return false
			}
			if err != nil {
				s.err = s.dst.writeFailedLocked("splice", err)
				return true
			}
			s.n -= n
		}
		return true
	})
	return cmp.Or(err, s.err)
}

func spliceRetry(from, to, length int) (int, error) {
	for {
		n, err := unix.Splice(from, nil, to, nil, length, spliceFlags)
		if err != unix.EINTR {
			return int(max(n, 0)), err
		}
	}
}
