// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
)

// stream is one end of a connection, as a program has it.
type stream interface {
	halfCloser
	settle() error
	reset()
	finish() error // closes it, and returns what the program learns only then
}

type halfCloser interface {
	io.ReadWriter
	CloseWrite() error
	SetDeadline(time.Time) error
}

// socket is a stream over TCP. With TLS it accepts an end without close_notify, as many programs do.
type socket struct {
	halfCloser
	tcp *net.TCPConn
}

// patient keeps crypto/tls from giving up on close_notify.
type patient struct{ net.Conn }

func (patient) SetWriteDeadline(time.Time) error { return nil }

func secured(tcp *net.TCPConn, side func(net.Conn, *tls.Config) *tls.Conn, config *tls.Config) (stream, error) {
	if config == nil {
		return socket{tcp, tcp}, nil
	}
	conn := side(patient{tcp}, config)
	_ = tcp.SetDeadline(time.Now().Add(kit.Patience))
	return socket{conn, tcp}, conn.Handshake()
}

func (s socket) settle() error {
	raw, err := s.tcp.SyscallConn()
	for queued := true; queued && err == nil; time.Sleep(time.Millisecond) {
		err = raw.Write(func(fd uintptr) bool {
			info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
			queued = err == nil && info.State != unix.BPF_TCP_CLOSE && info.Unacked+info.Notsent_bytes > 0
			return true
		})
	}
	return err
}

func (s socket) reset() {
	_ = s.tcp.SetLinger(0)
	s.tcp.Close()
}

func (s socket) finish() error {
	s.halfCloser.(io.Closer).Close()
	return nil
}

// child is a curfew connect with pipes.
type child struct {
	cmd     *exec.Cmd
	in, out *os.File
	log     strings.Builder
	mayFail bool // its exit code does not count
}

func (l *laptop) startChild(args ...string) (*child, error) {
	c := &child{cmd: l.curfew(args...)}
	stdin, in, err1 := os.Pipe()
	out, stdout, err2 := os.Pipe()
	defer stdin.Close()
	defer stdout.Close()
	c.in, c.out, c.cmd.Stdin, c.cmd.Stdout, c.cmd.Stderr = in, out, stdin, stdout, &c.log
	return c, errors.Join(err1, err2, l.do(c.cmd.Start))
}

func (c *child) Read(p []byte) (int, error)  { return c.out.Read(p) }
func (c *child) Write(p []byte) (int, error) { return c.in.Write(p) }
func (c *child) CloseWrite() error           { return c.in.Close() }
func (c *child) reset()                      { panic("pipes have no reset") }
func (c *child) settle() error               { return nil }

func (c *child) SetDeadline(t time.Time) error {
	return errors.Join(c.in.SetDeadline(t), c.out.SetDeadline(t))
}

func (c *child) finish() error {
	c.in.Close()
	c.out.Close()
	code := exitCode(c.cmd)
	switch {
	case c.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL:
		return os.ErrDeadlineExceeded
	case code != 0 && !c.mayFail:
		return fmt.Errorf("%v: %s", c.cmd.ProcessState, &c.log)
	}
	return nil
}

// commandSocket is a connection to the port of a command, which exits when it is closed.
type commandSocket struct {
	socket
	command *child
}

func (c commandSocket) finish() error { return errors.Join(c.socket.finish(), c.command.finish()) }

// way opens the client's end for a script.
type way func(*lane, script) (stream, error)

var ways = map[string]way{
	"tls13":   func(l *lane, _ script) (stream, error) { return l.connect(l.own, tls.VersionTLS13) },
	"tls12":   func(l *lane, _ script) (stream, error) { return l.connect(l.own, tls.VersionTLS12) },
	"gateway": func(l *lane, _ script) (stream, error) { return l.connect(l.site.Gateway, tls.VersionTLS13) },
	"plain":   func(l *lane, _ script) (stream, error) { return l.connect(l.plain, 0) },
	"up":      func(l *lane, _ script) (stream, error) { return l.connect(l.local, 0) },
	"stdio": func(l *lane, s script) (stream, error) {
		c, err := l.startChild("connect", "--stdio", l.name)
		c.mayFail = s.has(server, flood) // with SIGPIPE
		return c, err
	},
	"command": func(l *lane, s script) (stream, error) {
		c, err := l.startChild("connect", l.name, "--", "sh", "-c", "echo {host}:{port}; exec cat")
		if err != nil {
			return nil, err
		}
		var address string
		if _, err := fmt.Fscanln(c, &address); err != nil {
			return nil, errors.Join(err, c.finish())
		}
		c.mayFail = s.broken
		tcp, err := l.dial(address)
		return commandSocket{socket{tcp, tcp}, c}, err
	},
}

func direct(l *lane, _ script) (stream, error) { return l.connect(l.upstream.Addr().String(), 0) }

// connect opens a connection with a version of TLS, or without TLS.
func (l *lane) connect(address string, version uint16) (stream, error) {
	tcp, err := l.dial(address)
	if err != nil || version == 0 {
		return socket{tcp, tcp}, err
	}
	config := l.clientTLS.Clone()
	config.MinVersion, config.MaxVersion = version, version
	return secured(tcp, tls.Client, config)
}
