// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"sync"
	"unsafe"

	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Verdict says whether the session of a socket has ended.
type Verdict uint8

// The verdicts.
const (
	Alive          = Verdict(curfewVerdictVERDICT_ALIVE)
	NoSession      = Verdict(curfewVerdictVERDICT_NO_SESSION)      // the session was ended
	SessionOver    = Verdict(curfewVerdictVERDICT_SESSION_OVER)    // the session's deadline has passed
	ConnectionOver = Verdict(curfewVerdictVERDICT_CONNECTION_OVER) // the connection's own deadline has passed
	Goodbye        = Verdict(curfewVerdictVERDICT_GOODBYE)         // the session has ended, and the client is being told
)

func (v Verdict) String() string {
	switch v {
	case Alive:
		return "alive"
	case NoSession:
		return "no-session"
	case SessionOver:
		return "session-over"
	case ConnectionOver:
		return "connection-over"
	case Goodbye:
		return "goodbye"
	}
	return fmt.Sprintf("verdict %d", uint8(v))
}

// doomed reports whether the socket is to be destroyed now.
func (v Verdict) doomed() bool { return v != Alive && v != Goodbye }

// Record describes a tagged socket.
type Record struct {
	Socket  session.Socket
	Number  uint64 // of the session
	Verdict Verdict
	Outcome Outcome
}

// walker runs iterators over the TCP sockets in the network namespace of the calling thread.
type walker struct {
	sweep *link.Iter // nil on kernels without bpf_sock_destroy
	list  *link.Iter

	mu  sync.Mutex // held while an iterator runs
	buf []byte

	// noticed has the cookies of the sockets that had ended at the last SweepIfOverdue: true if it tried to destroy one.
	noticed map[uint64]bool
}

// sweepRounds is the largest number of passes in one Sweep. Before kernel 6.17 a pass can miss sockets, so Sweep goes on
// until a pass finds none.
const sweepRounds = 5

// Sweep destroys the tagged sockets of ended sessions, and returns them. Sockets that survive have the outcome Survived.
// It takes about 0.6 ms, and 0.5 to 0.9 us for each TCP socket of the
// network namespace. It spares sockets during Tagger.Goodbye and Tagger.HoldUpstream. Safe for concurrent use.
func (w *walker) Sweep() ([]Record, error) {
	var done []Record
	for round := range sweepRounds {
		ended, err := w.sweepOnce()
		if err != nil {
			return done, err
		}
		if len(ended) == 0 {
			return done, nil
		}
		if round == sweepRounds-1 {
			for i := range ended {
				ended[i].Outcome = Survived
			}
		}
		done = append(done, ended...)
	}
	return done, nil
}

// SweepIfOverdue destroys only the sockets that had ended at the last call already. So the proxy process has the time
// between two calls to ask for goodbyes and holds. If that fails, or a socket outlasts it, a whole Sweep follows. Not
// safe for concurrent use.
func (w *walker) SweepIfOverdue() ([]Record, error) {
	ended, outlasted := map[uint64]bool{}, false
	done, err := w.destroyListed(func(r *curfewRecord) bool {
		if Verdict(r.Verdict) == Alive {
			return false
		}
		tried, noticed := w.noticed[r.Cookie]
		outlasted = outlasted || tried
		ended[r.Cookie] = noticed && r.sweepable()
		return ended[r.Cookie]
	})
	w.noticed = ended
	if err == nil && !outlasted {
		return done, nil
	}
	done = slices.DeleteFunc(done, func(r Record) bool { return r.Outcome != Destroyed })
	more, err := w.Sweep()
	return append(done, more...), err
}

func (r *curfewRecord) sweepable() bool { return Verdict(r.Verdict).doomed() && r.Held == 0 }

func (w *walker) sweepOnce() ([]Record, error) {
	if w.sweep != nil {
		return w.collect(w.sweep, nil)
	}
	return w.destroyListed((*curfewRecord).sweepable)
}

// destroyListed destroys the tagged sockets that match, and returns them.
func (w *walker) destroyListed(match func(*curfewRecord) bool) ([]Record, error) {
	ended, err := w.collect(w.list, match)
	if err != nil || len(ended) == 0 {
		return nil, err
	}
	d, err := NewDestroyer()
	if err != nil {
		return nil, err
	}
	defer d.Close()
	socks := make([]session.Socket, len(ended))
	for i := range ended {
		socks[i] = ended[i].Socket
	}
	outcomes := make([]Outcome, len(ended))
	err = d.Destroy(socks, outcomes)
	for i := range ended {
		ended[i].Outcome = outcomes[i]
	}
	return ended, err
}

// List returns all tagged sockets.
func (w *walker) List() ([]Record, error) { return w.collect(w.list, nil) }

func (w *walker) collect(it *link.Iter, keep func(*curfewRecord) bool) ([]Record, error) {
	var out []Record
	err := w.pass(it, func(r *curfewRecord) {
		if keep == nil || keep(r) {
			out = append(out, r.record())
		}
	})
	return out, err
}

// pass runs an iterator and calls fn with each record.
func (w *walker) pass(it *link.Iter, fn func(*curfewRecord)) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	r, err := it.Open()
	if err != nil {
		return hint("open iterator", err)
	}
	defer r.Close()
	if w.buf == nil {
		w.buf = make([]byte, 64<<10)
	}
	have := 0 // bytes of an incomplete record from the last read
	for {
		n, err := r.Read(w.buf[have:])
		have += n
		whole := have - have%recordSize
		if err := decodeRecords(w.buf[:whole], fn); err != nil {
			return err
		}
		have = copy(w.buf, w.buf[whole:have])
		switch {
		case errors.Is(err, io.EOF) && have == 0:
			return nil
		case errors.Is(err, io.EOF):
			return fmt.Errorf("read iterator: %w", io.ErrUnexpectedEOF)
		case err != nil:
			return fmt.Errorf("read iterator: %w", err)
		}
	}
}

const recordSize = int(unsafe.Sizeof(curfewRecord{}))

// decodeRecords calls fn with each record in b. A record is valid only during the call.
func decodeRecords(b []byte, fn func(*curfewRecord)) error {
	if len(b)%recordSize != 0 {
		return fmt.Errorf("decode records: %d bytes is not a multiple of %d", len(b), recordSize)
	}
	var r curfewRecord // one for all, because it escapes, and each sweep decodes every live socket
	for ; len(b) > 0; b = b[recordSize:] {
		copy(unsafe.Slice((*byte)(unsafe.Pointer(&r)), recordSize), b)
		if r.Number == 0 || Verdict(r.Verdict) > Goodbye {
			return fmt.Errorf("decode records: number %d, verdict %d", r.Number, r.Verdict)
		}
		fn(&r)
	}
	return nil
}

func (r *curfewRecord) record() Record {
	return Record{
		Socket: session.Socket{
			Tuple: session.Tuple{
				Local:  netip.AddrPortFrom(netip.AddrFrom16(r.LocalAddr).Unmap(), r.LocalPort),
				Remote: netip.AddrPortFrom(netip.AddrFrom16(r.RemoteAddr).Unmap(), r.RemotePort),
			},
			Cookie:    r.Cookie,
			Leg:       session.Leg(r.Leg),
			Interface: r.Interface,
		},
		Number:  r.Number,
		Verdict: Verdict(r.Verdict),
		Outcome: outcomeOf(r.Result),
	}
}

// outcomeOf translates the result of bpf_sock_destroy.
func outcomeOf(result int32) Outcome {
	switch {
	case result == 0:
		return Destroyed
	case result > 0:
		return Untouched
	case unix.Errno(-result) == unix.ENOENT:
		return Gone
	}
	return Failed
}
