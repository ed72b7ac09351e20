// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"net"
	"sync"
)

// upstreamLoan keeps the upstream's descriptor open beyond the end of its relay. A duplicate would be simpler, but a
// large kill is just when descriptors run out, and closing the socket frees the server's locks.
type upstreamLoan struct {
	mu        sync.Mutex
	borrowers int32
	ended     bool
	close     func() // set if the relay has ended while the descriptor was lent
}

// borrowUpstream returns the descriptor of the upstream's socket. It stays valid until r.loan.giveBack.
func (r *relay) borrowUpstream() (fd int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if f := r.flow; f != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		fd = f.ends[upstreamEnd].fd
	} else {
		err = socketOf(r.upstreamLeg).raw.Control(func(own uintptr) { fd = int(own) })
	}
	if err != nil || !r.loan.lend() {
		return 0, net.ErrClosed
	}
	return fd, nil
}

func (l *upstreamLoan) lend() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if !l.ended {
		l.borrowers++
	}
	return !l.ended
}

func (l *upstreamLoan) isOut() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.borrowers > 0
}

func (l *upstreamLoan) giveBack() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.borrowers--
	if l.borrowers == 0 && l.close != nil {
		l.close()
	}
}

// end calls close as soon as nobody has the descriptor. Only the first call counts.
func (l *upstreamLoan) end(close func()) {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case l.ended:
	case l.borrowers > 0:
		l.close = close
	default:
		close()
	}
	l.ended = true
}
