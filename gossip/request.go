// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/net/stall"
)

// Limits of requests.
const (
	maxRequest   = 2 << 20          // bytes of a request, and of a reply
	maxServed    = 64               // at a time
	serveTimeout = 30 * time.Second // without progress
)

// A request has a length of 4 bytes and the data. A reply has a status before that.
const (
	statusOK    = 0
	statusError = 1 // the data is the text of an error
)

// RefusedError is an error that another member has returned for a request.
type RefusedError struct{ Text string }

func (e *RefusedError) Error() string { return e.Text }

// Request sends a request to a member and waits for the reply. The error is ErrNoMember, a *RefusedError, or one of the
// network. The transfer moves the timeouts that package stall has put into ctx.
func (c *Cluster) Request(ctx context.Context, to string, data []byte) ([]byte, error) {
	peer, err := c.peer(to)
	if err != nil {
		return nil, err
	}
	if len(data) > maxRequest {
		return nil, fmt.Errorf("request to %s is too large: %d bytes", to, len(data))
	}
	conn, err := c.cfg.Carrier.Dial(ctx, peer, mesh.KindApplication)
	if err != nil {
		if errors.Is(err, context.Canceled) { // that can be a timeout of package stall
			err = cmp.Or(context.Cause(ctx), err)
		}
		return nil, fmt.Errorf("request to %s: %w", to, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })() // interrupts exchange
	reply, err := exchange(stall.Watch(ctx, conn), data)
	var refused *RefusedError
	if err == nil || errors.As(err, &refused) {
		return reply, err
	}
	return nil, fmt.Errorf("request to %s: %w", to, cmp.Or(context.Cause(ctx), err))
}

func exchange(conn io.ReadWriter, data []byte) ([]byte, error) {
	if err := writeFrame(conn, nil, data); err != nil {
		return nil, err
	}
	var status [1]byte
	if _, err := io.ReadFull(conn, status[:]); err != nil {
		return nil, err
	}
	reply, err := readFrame(conn, maxRequest)
	switch {
	case err != nil:
		return nil, err
	case status[0] == statusOK:
		return reply, nil
	}
	return nil, &RefusedError{string(reply)}
}

func writeFrame(w io.Writer, head, data []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(head, uint32(len(data))), data...))
	return err
}

// readFrame reads a frame from writeFrame. It returns an error for more than limit bytes.
func readFrame(r io.Reader, limit int) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if int64(n) > int64(limit) {
		return nil, fmt.Errorf("a frame of %d bytes: at most %d are allowed", n, limit)
	}
	data, err := io.ReadAll(io.LimitReader(r, int64(n))) // allocates only as much as arrives
	if err == nil && len(data) < int(n) {
		err = io.ErrUnexpectedEOF
	}
	return data, err
}

// accept distributes streams by their kind, and serves requests.
func (c *Cluster) accept(ctx context.Context) {
	slots := make(chan struct{}, maxServed)
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case s, ok := <-c.cfg.Carrier.Streams():
			switch {
			case !ok:
				return
			case s.Kind == mesh.KindMembership:
				c.rest.stir()
				select {
				case c.wire.streams <- stall.Conn(s.Conn):
				case <-ctx.Done():
					_ = s.Conn.Close()
				}
			case s.Kind != mesh.KindApplication:
				_ = s.Conn.Close() // from a newer version
			default:
				select {
				case slots <- struct{}{}:
					serving.Go(func() { defer func() { <-slots }(); c.serve(ctx, s) })
				default:
					c.cfg.Counts.Inc(EventRequestFull)
					_ = s.Conn.Close()
				}
			}
		}
	}
}

func (c *Cluster) serve(ctx context.Context, s mesh.Stream) {
	defer s.Conn.Close()

	ctx, cancel := stall.WithTimeout(ctx, serveTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = s.Conn.SetDeadline(time.Unix(1, 0)) })()
	conn := stall.Watch(ctx, s.Conn)

	request, err := readFrame(conn, maxRequest)
	if err != nil {
		return // the other node has gone, or the request is invalid
	}
	status := byte(statusOK)
	reply, err := c.cfg.Handler.Serve(s.From, request)
	if len(reply) > maxRequest {
		err = fmt.Errorf("a reply of %d bytes: at most %d are allowed", len(reply), maxRequest)
	}
	if err != nil {
		status, reply = statusError, []byte(err.Error())
	}
	_ = writeFrame(conn, []byte{status}, reply) // the other node notices an incomplete reply
}
