// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// order is one line to the proxy, answer one line back.
type order struct {
	Do       string // a key of orders
	Network  string
	Addr     string
	MPTCP    bool
	Conn     int
	Number   uint64
	Leg      session.Leg
	Deadline session.Instant
	Bytes    int // or how many
}

type answer struct {
	Addr    string
	Conn    int
	Socket  session.Socket
	Sockets []session.Socket
	Bytes   int
	Err     string
	Kind    string // which sentinel Err is
}

type proxyState struct {
	tagger    *Tagger
	listeners []*net.TCPListener
	conns     []*net.TCPConn
}

func proxyMain() error {
	tagger, err := NewTagger()
	if err != nil {
		return err
	}
	p := &proxyState{tagger: tagger}
	in, out := json.NewDecoder(bufio.NewReader(os.Stdin)), json.NewEncoder(os.Stdout)
	for {
		var o order
		if err := in.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		a, err := p.do(o)
		if err != nil {
			a.Err = err.Error()
			for _, e := range []error{ErrGone, ErrNotGated, session.ErrTooMany, os.ErrExist, os.ErrDeadlineExceeded,
				unix.ECONNRESET, unix.ECONNABORTED, unix.EPERM, unix.EINVAL, unix.ECOMM} {
				if errors.Is(err, e) {
					a.Kind = e.Error()
				}
			}
		}
		if err := out.Encode(a); err != nil {
			return err
		}
	}
}

func (p *proxyState) do(o order) (a answer, err error) {
	carryOut, ok := orders[o.Do]
	if !ok {
		return a, fmt.Errorf("unknown order %q", o.Do)
	}
	err = carryOut(p, o, &a)
	return a, err
}

func labelOf(n int) Label {
	return Label{Session: session.ID{byte(n)}, Subject: fmt.Sprintf("user%d", n)}
}

// orders are what a proxy can be told to do.
var orders = map[string]func(*proxyState, order, *answer) error{
	"listen": func(p *proxyState, o order, a *answer) error {
		var lc net.ListenConfig
		lc.SetMultipathTCP(o.MPTCP)
		l, err := lc.Listen(context.Background(), o.Network, o.Addr)
		if err != nil {
			return err
		}
		p.listeners = append(p.listeners, l.(*net.TCPListener))
		a.Addr = l.Addr().String()
		return nil
	},
	"accept": func(p *proxyState, o order, a *answer) error {
		c, err := p.listeners[len(p.listeners)-1].AcceptTCP()
		return p.keep(c, err, a)
	},
	"dial": func(p *proxyState, o order, a *answer) error {
		d := net.Dialer{}
		d.SetMultipathTCP(false)
		c, err := d.Dial(o.Network, o.Addr)
		if err != nil {
			return err
		}
		return p.keep(c.(*net.TCPConn), nil, a)
	},
	"open": func(p *proxyState, o order, _ *answer) error {
		return p.tagger.Open(o.Number, o.Deadline, labelOf(int(o.Number)))
	},
	"move":     func(p *proxyState, o order, _ *answer) error { return p.tagger.Move(o.Number, o.Deadline) },
	"end":      func(p *proxyState, o order, _ *answer) error { return p.tagger.End(o.Number) },
	"endall":   func(p *proxyState, _ order, _ *answer) error { return p.tagger.EndAll() },
	"selftest": func(p *proxyState, o order, _ *answer) error { return p.tagger.SelfTest(o.Number) },
	"tag": func(p *proxyState, o order, a *answer) (err error) {
		a.Socket, err = p.tagger.Tag(p.conns[o.Conn], o.Number, o.Leg, o.Deadline)
		return err
	},
	"goodbye": func(p *proxyState, o order, _ *answer) error { return control(p.conns[o.Conn], p.tagger.Goodbye) },
	"renew":   func(p *proxyState, o order, _ *answer) error { return control(p.conns[o.Conn], p.tagger.RenewHold) },
	"hold":    func(p *proxyState, o order, _ *answer) error { return control(p.conns[o.Conn], p.tagger.HoldUpstream) },
	"relabel": func(p *proxyState, o order, _ *answer) error { return p.tagger.Relabel(o.Number, labelOf(o.Bytes)) },
	"movesocket": func(p *proxyState, o order, _ *answer) error {
		return control(p.conns[o.Conn], func(fd int) error { return p.tagger.MoveSocket(fd, o.Deadline) })
	},
	"name": func(p *proxyState, o order, a *answer) error {
		return control(p.conns[o.Conn], func(fd int) (err error) {
			a.Socket, err = identify(fd, p.tagger.netns)
			return err
		})
	},
	"write": func(p *proxyState, o order, a *answer) error { // as much as fits
		return control(p.conns[o.Conn], func(fd int) error {
			n, err := unix.Write(fd, make([]byte, o.Bytes))
			a.Bytes = max(n, 0)
			return err
		})
	},
	"read": func(p *proxyState, o order, a *answer) (err error) {
		err = receive(p.conns[o.Conn], 200*time.Millisecond) // it also finds a byte if this process was held up
		if err == nil {
			a.Bytes = 1
		}
		return err
	},
	"pump": func(p *proxyState, o order, _ *answer) error { // bytes are in flight from here on
		go func(c net.Conn) { _, _ = io.Copy(c, zeros{}) }(p.conns[o.Conn])
		return nil
	},
	"bind": func(p *proxyState, o order, _ *answer) error { // to a network device
		return control(p.conns[o.Conn], func(fd int) error { return unix.BindToDevice(fd, o.Network) })
	},
	"disconnect": func(p *proxyState, o order, _ *answer) error { // with a reset
		return control(p.conns[o.Conn], func(fd int) error {
			var none unix.RawSockaddr
			_, _, errno := unix.Syscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&none)), unsafe.Sizeof(none))
			if errno != 0 {
				return errno
			}
			return nil
		})
	},
	"closewrite": func(p *proxyState, o order, _ *answer) error { return p.conns[o.Conn].CloseWrite() },
	"timeout": func(p *proxyState, o order, a *answer) (err error) {
		a.Bytes, err = userTimeout(p.conns[o.Conn])
		return err
	},
	"newmap": func(*proxyState, order, *answer) error { return tryCreateMap() },
	"acceptn": func(p *proxyState, o order, a *answer) (err error) {
		a.Sockets, err = p.acceptTagged(o)
		return err
	},
	"dialn":     func(p *proxyState, o order, _ *answer) error { return p.dialMany(o) },
	"closedead": func(p *proxyState, o order, _ *answer) error { p.closeDead(); return nil },
}

// keep gives a connection a handle.
func (p *proxyState) keep(c *net.TCPConn, err error, a *answer) error {
	if err != nil {
		return err
	}
	p.conns = append(p.conns, c)
	a.Conn = len(p.conns) - 1
	return nil
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

func userTimeout(c *net.TCPConn) (n int, err error) {
	err = control(c, func(fd int) (err error) {
		n, err = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		return err
	})
	return n, err
}
