// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// SocketPath returns the path of the Keeper's socket.
func SocketPath(runDir string) string { return filepath.Join(runDir, "reap.sock") }

const (
	// serverTimeout is how long a request waits for the server, which has no socket for a moment in an upgrade.
	serverTimeout = 5 * time.Second
	retryPause    = 20 * time.Millisecond
	// claimsAtOnce keeps the server's queue short, so that an end does not wait behind a flood of logins.
	claimsAtOnce = 8
)

// Client is the proxy process's side of a Keeper. It is safe for concurrent use.
type Client struct {
	path   string
	claims chan struct{}
}

// NewClient returns a Client.
func NewClient(runDir string) *Client {
	return &Client{path: SocketPath(runDir), claims: make(chan struct{}, claimsAtOnce)}
}

// Record is what the proxy process says about a login.
type Record struct {
	Login uint64 // zero for a new one
	Owner []byte // at most procmark.MaxOwner bytes
	// Deadline is when the Keeper ends the login if the proxy process does not, or zero.
	Deadline session.Instant
}

// Claim makes the kernel mark what sshd starts for a connection. Call it before the first byte is sent. It returns
// r.Login, or a new login if that one is gone or has ended.
func (c *Client) Claim(ctx context.Context, service string, upstream syscall.Conn, r Record) (login uint64, err error) {
	waiting, stop := context.WithTimeout(ctx, serverTimeout)
	defer stop()
	select {
	case c.claims <- struct{}{}:
		defer func() { <-c.claims }()
	case <-waiting.Done():
		return 0, errors.New("too many logins are waiting for the privileged process")
	}

	claim := request{verb: verbClaim, service: service, login: r.Login, owner: r.Owner, deadline: r.Deadline}
	a, err := c.ask(ctx, claim, upstream)
	return a.Login, err
}

// Update replaces the owner and the deadline of a login.
func (c *Client) Update(ctx context.Context, r Record) error {
	_, err := c.ask(ctx, request{verb: verbUpdate, login: r.Login, owner: r.Owner, deadline: r.Deadline}, nil)
	return err
}

// End is Reaper.Begin for several logins.
func (c *Client) End(ctx context.Context, logins []uint64, gently bool) error {
	r := request{verb: verbKill, logins: logins}
	if gently {
		r.verb = verbTerminate
	}

	_, err := c.ask(ctx, r, nil)
	return err
}

// ListOptions configure Client.List.
type ListOptions struct {
	// Await has logins that are being ended. List first waits for them, for the time in Patience at most.
	Await    []uint64
	Patience time.Duration
	// Running asks for Status.Running, which costs a look at all processes of the host.
	Running bool
}

// List returns all logins.
func (c *Client) List(ctx context.Context, o ListOptions) ([]Status, error) {
	r := request{verb: verbList, logins: o.Await, patience: o.Patience}
	if o.Running {
		r.verb = verbRunning
	}

	a, err := c.ask(ctx, r, nil)
	return a.Logins, err
}

// ask sends a request until the server answers, or the time is up. Socket may be nil.
func (c *Client) ask(ctx context.Context, r request, socket syscall.Conn) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, serverTimeout+r.patience)
	defer cancel()

	for {
		a, err := c.exchange(ctx, r.encode(), socket)
		switch {
		case err == nil && a.Error != "":
			return answer{}, errors.New(a.Error)
		case err == nil || errors.Is(err, net.ErrClosed): // the claimed socket was closed
			return a, err
		}

		if !wait.For(ctx, retryPause) {
			return answer{}, fmt.Errorf("no response from the privileged process: %w", err)
		}
	}
}

func (c *Client) exchange(ctx context.Context, message []byte, socket syscall.Conn) (a answer, err error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: c.path}) // does not wait
	if err != nil {
		return a, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()

	if socket != nil {
		if err := sendWithSocket(conn, message[:1], socket); err != nil {
			return a, err
		}
		message = message[1:]
	}
	if _, err := conn.Write(message); err != nil {
		return a, err
	}

	err = json.NewDecoder(conn).Decode(&a)
	return a, err
}

func sendWithSocket(conn *net.UnixConn, data []byte, socket syscall.Conn) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}

	var sendErr error
	err = raw.Control(func(fd uintptr) { _, _, sendErr = conn.WriteMsgUnix(data, unix.UnixRights(int(fd)), nil) })
	return errors.Join(err, sendErr)
}
