// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Destroyer destroys TCP sockets through netlink (SOCK_DESTROY). It works in the network namespace in which it was
// created. It needs CONFIG_INET_DIAG_DESTROY and CAP_NET_ADMIN. Safe for concurrent use.
//
// It sends requests in batches, without asking for acknowledgements, which halves the cost. The kernel carries out a
// request before sendmsg returns, and answers only if it fails.
type Destroyer struct {
	mu   sync.Mutex // guards the fields below
	sock *nl.NetlinkSocket
	seq  uint32
	out  []socketRequest
	in   []byte
}

// socketRequest is a netlink message about one socket. The requests of the netlink library have no cookie, and allocate
// memory for each part.
type socketRequest struct {
	header unix.NlMsghdr
	diagRequest
}

// batch is the number of requests in one sendmsg: 36 KiB. The receive buffer has room for an answer to each.
const batch = 512

// NewDestroyer opens a netlink socket. The caller must call Close.
func NewDestroyer() (*Destroyer, error) {
	sock, err := nl.Subscribe(unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, fmt.Errorf("open sock_diag socket: %w", err)
	}
	err = errors.Join(
		unix.SetsockoptInt(sock.GetFd(), unix.SOL_NETLINK, unix.NETLINK_CAP_ACK, 1), // errors need not quote the request
		sock.SetReceiveBufferSize(4<<20, true))
	if err != nil {
		sock.Close()
		return nil, hint("set up sock_diag socket", err)
	}
	return &Destroyer{sock: sock, in: make([]byte, 64<<10)}, nil
}

// Close closes the netlink socket.
func (d *Destroyer) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sock.Close()
	return nil
}

// Destroy destroys sockets, and sets out[i] to the outcome of socks[i]: Destroyed, Gone or Failed. out must be as long
// as socks. If a request cannot be sent, Destroy returns an error, and all later outcomes are Failed.
func (d *Destroyer) Destroy(socks []session.Socket, out []Outcome) error {
	return d.request(nl.SOCK_DESTROY, socks, out, Destroyed, func(foundSocket) Outcome { return Failed })
}

// Check looks up sockets, which takes about 2 us each. It sets out[i] to Untouched if socks[i] exists and was created in
// the cgroup, to Refused if it was created elsewhere, and to Gone if it does not exist or is in TIME_WAIT. Errors are
// those of Destroy.
func (d *Destroyer) Check(cgroupID uint64, socks []session.Socket, out []Outcome) error {
	return d.request(nl.SOCK_DIAG_BY_FAMILY, socks, out, Failed, func(f foundSocket) Outcome {
		switch {
		case f.remnant:
			return Gone
		case f.cgroup == cgroupID && cgroupID != 0:
			return Untouched
		}
		return Refused
	})
}

// request makes one request for each socket. The outcome is unanswered if the kernel does not answer, and found returns
// it if the kernel answers with a socket.
func (d *Destroyer) request(kind uint16, socks []session.Socket, out []Outcome, unanswered Outcome, found func(foundSocket) Outcome) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(socks) > 0 {
		n := min(batch, len(socks))
		setAll(out[:n], unanswered)
		if err := d.batchLocked(kind, socks[:n], out[:n], found); err != nil {
			setAll(out, Failed)
			return err
		}
		socks, out = socks[n:], out[n:]
	}
	return nil
}

func setAll(out []Outcome, o Outcome) {
	for i := range out {
		out[i] = o
	}
}

func (d *Destroyer) batchLocked(kind uint16, socks []session.Socket, out []Outcome, found func(foundSocket) Outcome) error {
	const size = unsafe.Sizeof(socketRequest{})
	first := d.seq + 1
	d.out = d.out[:0]
	for i := range socks {
		s := &socks[i]
		if s.Cookie == 0 || !s.Tuple.Local.IsValid() || !s.Tuple.Remote.IsValid() {
			return fmt.Errorf("socket %d of batch: no cookie or no addresses", i)
		}
		d.seq++
		d.out = append(d.out, socketRequest{unix.NlMsghdr{Len: uint32(size), Type: kind, Flags: unix.NLM_F_REQUEST, Seq: d.seq}, requestFor(s)})
	}
	raw := unsafe.Slice((*byte)(unsafe.Pointer(&d.out[0])), len(d.out)*int(size))
	if err := unix.Sendto(d.sock.GetFd(), raw, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return hint("send sock_diag requests", err)
	}
	return d.answersLocked(first, out, found)
}

// answersLocked reads the answers of the kernel, which are all queued when sendmsg returns. The netlink library's
// Receive would wait for more answers, and allocate 64 KiB for each.
func (d *Destroyer) answersLocked(first uint32, out []Outcome, found func(foundSocket) Outcome) error {
	for {
		n, _, err := unix.Recvfrom(d.sock.GetFd(), d.in, unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EAGAIN) {
			return nil
		}
		if err != nil {
			return os.NewSyscallError("recvfrom", err)
		}
		answers, err := syscall.ParseNetlinkMessage(d.in[:n])
		if err != nil {
			return fmt.Errorf("netlink response of %d bytes: %w", n, err)
		}
		for _, a := range answers {
			// Ignore answers to an earlier batch that failed.
			if i := a.Header.Seq - first; i < uint32(len(out)) {
				if out[i], err = outcomeIn(a, found); err != nil {
					return err
				}
			}
		}
	}
}

func outcomeIn(answer syscall.NetlinkMessage, found func(foundSocket) Outcome) (Outcome, error) {
	if answer.Header.Type != unix.NLMSG_ERROR {
		f, err := parseSocket(answer.Data)
		return found(f), err
	}
	if len(answer.Data) >= 4 && unix.Errno(-int32(binary.NativeEndian.Uint32(answer.Data))) == unix.ENOENT {
		return Gone, nil
	}
	return Failed, nil
}
