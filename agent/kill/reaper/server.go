// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

// Limits of the server. They leave the processor and the descriptors to the ends of sockets, whatever the proxy process does.
const (
	requestsPerSecond = 1000
	requestsAtOnce    = 128 // most of them wait for processes
	listsAtOnce       = 2   // each can take over 100 MB
	stopTimeout       = 2 * time.Second
	transferTimeout   = 5 * time.Second
)

// Serve answers the requests of Clients until ctx is done, and then closes l. It ignores the peers that admit refuses.
//
// It waits only for a moment for the requests under way. A hostile peer can pass a socket whose close takes hours.
func (k *Keeper) Serve(ctx context.Context, l *net.UnixListener, admit func(*net.UnixConn) bool) {
	var serving sync.WaitGroup
	serving.Go(func() { k.accept(ctx, l, admit) })
	<-ctx.Done()

	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		_ = l.Close() // nothing waits to be sent
		serving.Wait()
	}()

	select {
	case <-stopped:
	case <-time.After(stopTimeout):
	}
}

func (k *Keeper) accept(ctx context.Context, l *net.UnixListener, admit func(*net.UnixConn) bool) {
	var requests errgroup.Group
	requests.SetLimit(requestsAtOnce)
	for limit := rate.NewLimiter(requestsPerSecond, requestsAtOnce); limit.Wait(ctx) == nil; {
		conn, err := l.AcceptUnix()
		if err != nil {
			continue
		}

		requests.Go(func() error {
			defer conn.Close()
			if !admit(conn) {
				return nil
			}
			return k.serveOne(ctx, conn)
		})
	}
	_ = requests.Wait() // the errors are those of clients that have gone
}

func (k *Keeper) serveOne(ctx context.Context, conn *net.UnixConn) error {
	// The client repeats a request without an answer, so a stop need not wait for it.
	defer context.AfterFunc(ctx, func() { _ = conn.CloseRead() })()
	_ = conn.SetDeadline(time.Now().Add(transferTimeout)) // fails on a closed connection only

	first, socket, err := receiveFirstByte(conn)
	if socket >= 0 {
		defer unix.Close(socket)
	}
	if err != nil {
		return err
	}

	var a answer
	r, err := readRequest(io.MultiReader(bytes.NewReader(first), conn))
	if err == nil {
		a, err = k.carryOut(ctx, r, socket)
	}
	if err == nil && (r.verb == verbList || r.verb == verbRunning) {
		k.lists <- struct{}{}
		defer func() { <-k.lists }()
		a.Logins, err = k.list(r.verb == verbRunning)
	}
	if ctx.Err() != nil && r.verb != verbClaim {
		return ctx.Err()
	}
	if err != nil {
		a = answer{Error: err.Error()}
	}

	_ = conn.SetDeadline(time.Now().Add(transferTimeout))
	return json.NewEncoder(conn).Encode(a)
}

// receiveFirstByte also returns the descriptor that came with it, or -1. The caller must close that.
func receiveFirstByte(conn *net.UnixConn) (first []byte, fd int, err error) {
	first = make([]byte, 1)
	control := make([]byte, unix.CmsgLen(4)) // the kernel closes the descriptors that do not fit
	n, controlLen, _, _, err := conn.ReadMsgUnix(first, control)
	if err != nil || controlLen < len(control) {
		return first[:max(n, 0)], -1, err
	}

	_, data, _, err := unix.ParseOneSocketControlMessage(control)
	if err != nil {
		return nil, -1, err
	}
	header := unix.Cmsghdr{Level: unix.SOL_SOCKET, Type: unix.SCM_RIGHTS} // the socket asks for nothing else
	fds, err := unix.ParseUnixRights(&unix.SocketControlMessage{Header: header, Data: data})
	if err != nil || len(fds) != 1 {
		return nil, -1, errors.Join(errors.New("the request has no usable descriptor"), err)
	}
	return first[:n], fds[0], nil
}

// carryOut does all but making a list.
func (k *Keeper) carryOut(ctx context.Context, r request, socket int) (a answer, err error) {
	switch r.verb {
	case verbClaim:
		a.Login, err = k.claim(socket, r)
	case verbUpdate:
		err = k.update(r)
	case verbKill, verbTerminate:
		err = k.end(r.logins, r.verb == verbTerminate)
	case verbList, verbRunning:
		if len(r.logins) > 0 {
			waiting, stop := context.WithTimeout(ctx, r.patience)
			defer stop()
			k.await(waiting, r.logins)
		}
	default:
		err = fmt.Errorf("unknown request kind %d", r.verb)
	}
	return a, err
}
