// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Tagger is the interface of the proxy process to the gate: it opens and ends sessions, and assigns sockets to them. It needs
// no privileges. Its requests are calls of setsockopt(2), which a BPF program answers for sockets that were created in the
// gated cgroup (requests.h). Safe for concurrent use.
type Tagger struct {
	fd    int    // a TCP socket for requests about sessions; never connected
	netns uint64 // cookie of the network namespace of this process
}

// Label identifies a session for "curfew kill --local".
type Label struct {
	Session session.ID
	Subject string // cut at 127 bytes
	// Names stands for the user's other names. It has no zero byte, and is left out if it and Subject exceed 126 bytes.
	Names string
}

// solCurfew is SOL_CURFEW in requests.h.
const solCurfew = 0x63667721

// NewTagger returns a Tagger. Outside the gated cgroup every request returns ErrNotGated.
func NewTagger() (*Tagger, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, unix.IPPROTO_TCP)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	t := &Tagger{fd: fd}
	if t.netns, err = unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE); err != nil {
		_ = t.Close() // never used
		return nil, os.NewSyscallError("SO_NETNS_COOKIE", err)
	}
	return t, nil
}

// Close releases the descriptor. Sessions and tags stay.
func (t *Tagger) Close() error { return unix.Close(t.fd) }

// Open adds a session that ends at deadline. It returns session.ErrTooMany if the kernel has no room for another session,
// and os.ErrExist if the number is in use.
func (t *Tagger) Open(number uint64, deadline session.Instant, label Label) error {
	if number == 0 || deadline <= 0 {
		return fmt.Errorf("open session %d: %w", number, unix.EINVAL)
	}
	r := curfewRequest{Number: number, DeadlineBootNs: uint64(deadline), Label: newLabel(label)}
	return t.ask("open session", curfewRequestKindREQUEST_OPEN, &r)
}

// Move sets the deadline of a session. It returns ErrGone if the session has ended.
func (t *Tagger) Move(number uint64, deadline session.Instant) error {
	r := curfewRequest{Number: number, DeadlineBootNs: uint64(deadline)}
	return t.ask("move deadline of session", curfewRequestKindREQUEST_MOVE, &r)
}

// Relabel changes the label of a session. It returns ErrGone if the session has ended.
func (t *Tagger) Relabel(number uint64, label Label) error {
	r := curfewRequest{Number: number, Label: newLabel(label)}
	return t.ask("relabel session", curfewRequestKindREQUEST_RELABEL, &r)
}

// End shuts the gate for all sockets of a session. It destroys none of them. It returns ErrGone if the session was ended
// before.
func (t *Tagger) End(number uint64) error {
	return t.ask("end session", curfewRequestKindREQUEST_END, &curfewRequest{Number: number})
}

// EndAll shuts the gate for every socket that has been tagged so far. New sockets of the sessions pass until End is called.
func (t *Tagger) EndAll() error {
	return t.ask("close all connections", curfewRequestKindREQUEST_END_ALL, &curfewRequest{})
}

// Tag assigns conn to a session. From now on packets pass only until the deadline of the session, or until the given
// deadline of the connection if that is earlier and not zero. Call Tag before the first relayed byte.
//
// If Tag fails, close conn. The error is ErrNotGated if the gate does not see the socket, ErrGone if the session has ended,
// and os.ErrExist if the socket is tagged already.
func (t *Tagger) Tag(conn syscall.Conn, number uint64, leg session.Leg, deadline session.Instant) (session.Socket, error) {
	var sock session.Socket
	err := control(conn, func(fd int) (err error) {
		if sock, err = identify(fd, t.netns); err != nil {
			return err
		}
		sock.Leg = leg
		return request(fd, curfewRequestKindREQUEST_TAG, &curfewRequest{Number: number, DeadlineBootNs: uint64(deadline), Leg: uint8(leg)})
	})
	if err != nil {
		return session.Socket{}, fmt.Errorf("tag %s socket for session %d: %w", leg, number, err)
	}
	return sock, nil
}

// MoveSocket replaces the deadline that Tag has given to the socket fd. Zero removes it. MoveSocket returns ErrGone if
// the old deadline has passed or the session has ended. It does nothing to a socket without a tag.
func (t *Tagger) MoveSocket(fd int, deadline session.Instant) error {
	r := curfewRequest{DeadlineBootNs: uint64(deadline)}
	if err := request(fd, curfewRequestKindREQUEST_MOVE_SOCKET, &r); err != nil {
		return fmt.Errorf("move connection deadline: %w", err)
	}
	return nil
}

// Goodbye lets one last message through to a client whose session has ended: at most 512 bytes, within a second, and the
// end of the stream. The caller must have stopped relaying, and the socket fd must have no unsent data. It works once for each socket.
func (t *Tagger) Goodbye(fd int) error {
	if err := request(fd, curfewRequestKindREQUEST_GOODBYE, &curfewRequest{}); err != nil {
		return fmt.Errorf("allow disconnect message: %w", err)
	}
	return nil
}

// HoldUpstream keeps the sweep from destroying the upstream socket fd for session.CancelTimeout. Meanwhile the socket
// receives, but sends no payload. Killer and Pinned ignore holds. It works once for each socket, and returns
// os.ErrExist after that. It returns ErrGone if the socket has been destroyed or reset.
//
// For a disconnected socket, the error is unix.ECOMM if the gate has dropped the reset, as can happen behind IPsec.
func (t *Tagger) HoldUpstream(fd int) error {
	if err := request(fd, curfewRequestKindREQUEST_HOLD, &curfewRequest{Listens: 1}); err != nil {
		return fmt.Errorf("hold upstream socket: %w", err)
	}
	return nil
}

// RenewHold lets the time of HoldUpstream begin anew. So the sweep still takes the sockets of a process that hangs.
func (t *Tagger) RenewHold(fd int) error {
	const listensAgain = 2 // see requests.h
	if err := request(fd, curfewRequestKindREQUEST_HOLD, &curfewRequest{Listens: listensAgain}); err != nil {
		return fmt.Errorf("renew hold on upstream socket: %w", err)
	}
	return nil
}

func newLabel(label Label) curfewLabel {
	l := curfewLabel{SessionId: label.Session}
	copy(l.Subject[:len(l.Subject)-1], label.Subject)
	if at := len(label.Subject) + 1; at+len(label.Names) < len(l.Subject) { // older programs read up to the zero byte
		copy(l.Subject[at:], label.Names)
	}
	return l
}

func (t *Tagger) ask(what string, kind curfewRequestKind, r *curfewRequest) error {
	if err := request(t.fd, kind, r); err != nil {
		return fmt.Errorf("%s %d: %w", what, r.Number, err)
	}
	return nil
}

// request makes a request on the socket fd, and translates the kernel's error.
func request(fd int, kind curfewRequestKind, r *curfewRequest) error {
	value := unsafe.String((*byte)(unsafe.Pointer(r)), unsafe.Sizeof(*r))
	err := unix.SetsockoptString(fd, solCurfew, int(kind), value)
	switch {
	case errors.Is(err, unix.ENOENT):
		return ErrGone
	case errors.Is(err, unix.EEXIST):
		return os.ErrExist
	case errors.Is(err, unix.E2BIG):
		return fmt.Errorf("kernel map is full: %w", session.ErrTooMany)
	case errors.Is(err, unix.ENOPROTOOPT), errors.Is(err, unix.EOPNOTSUPP):
		return fmt.Errorf("created outside the gated cgroup: %w", ErrNotGated)
	}
	return err
}
