// SPDX-License-Identifier: Apache-2.0

//go:build linux

package hostileproxy

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The descriptors that a proxy process gets from the enforcer are copied to these numbers.
const (
	keptPair    = 900
	keptRecords = 901
)

// sleeperMain is the real proxy process, until a file in the state directory names an attack. It keeps all that it has
// ever had, and does not exit.
func sleeperMain() error {
	if err := errors.Join(unix.Dup3(3, keptPair, 0), unix.Dup3(6, keptRecords, 0)); err != nil {
		return err
	}
	go func() { _ = agent.RunProxy(context.Background(), "sleeper", slog.New(slog.DiscardHandler)) }()
	order := filepath.Join(os.Getenv(stateVar), "attack")
	for ; ; time.Sleep(10 * time.Millisecond) {
		if name, err := os.Readlink(order); err == nil {
			holdOn()
			attack := retiredAttacks[name]
			if attack == nil {
				attack = signerAttacks[name]
			}
			report := fmt.Sprint(attack())
			err := errors.Join(os.WriteFile(order+".new", []byte(report), 0o600), os.Rename(order+".new", order))
			if err != nil {
				return err
			}
			select {}
		}
	}
}

// holdOn keeps the TCP sockets open and sends heartbeats, whatever the real code does.
func holdOn() {
	for fd := range keptPair {
		if protocol, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL); protocol == unix.IPPROTO_TCP {
			_, _ = unix.FcntlInt(uintptr(fd), unix.F_DUPFD, keptRecords) // it may be closed by now
		}
	}
	go func() {
		for ; ; time.Sleep(100 * time.Millisecond) {
			_ = tellEnforcer(2) // until it is killed
		}
	}()
}

// tellEnforcer sends a message without a body.
func tellEnforcer(typ byte) error {
	_, err := unix.Write(keptPair, append([]byte{1, typ}, make([]byte, 22)...))
	return err
}

// onLink calls f with the socket that leads to the newest process. The real code gets a silent one in its place, or it
// would notice the end of the link, and end its connections itself.
func onLink(f func(fd int) error) func() error {
	return func() error {
		for fd := 3; fd < keptPair; fd++ {
			kind, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE)
			name, _ := unix.Getsockname(fd)
			if a, ok := name.(*unix.SockaddrUnix); ok && kind == unix.SOCK_STREAM && !strings.HasPrefix(a.Name, "/") {
				link, err := unix.Dup(fd)
				return errors.Join(err, silence(fd), f(link))
			}
		}
		return errors.New("there is no link")
	}
}

// silence replaces a descriptor with a socket on which nothing arrives. The sandbox allows no socketpair.
func silence(fd int) error {
	listener, err1 := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	silent, err2 := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	err := errors.Join(err1, err2, unix.Bind(listener, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}),
		unix.Listen(listener, 1))
	if err != nil {
		return err
	}
	addr, err := unix.Getsockname(listener)
	if err != nil {
		return err
	}
	return errors.Join(unix.Connect(silent, addr), unix.SetNonblock(silent, true), unix.Dup3(silent, fd, 0))
}

func sendFrame(kind byte, size uint32, body string) func() error {
	return onLink(func(fd int) error {
		header := binary.BigEndian.AppendUint32(append([]byte{kind}, make([]byte, 8)...), size)
		_, err := unix.Write(fd, append(header, body...))
		return err
	})
}

// retiredAttacks are for a process that an upgrade has replaced.
var retiredAttacks = map[string]func() error{
	"close the link":       onLink(func(fd int) error { return unix.Shutdown(fd, unix.SHUT_RDWR) }),
	"announce 4 GB":        sendFrame(55, 1<<32-1, ""),
	"send garbage":         sendFrame(55, 7, "garbage"),
	"send a new table":     sendFrame(19, 0, ""),
	"stall in a message":   sendFrame(55, 1000, "the first part"),
	"outlive its age":      func() error { return nil },
	"say that it is ready": func() error { return errors.Join(tellEnforcer(1), tellEnforcer(12)) }, // and prepared
	"write audit records": func() error {
		_, err := unix.Write(keptRecords, append(make([]byte, 8), "\x01\x00{}"...))
		if err == nil {
			return errors.New("the trail takes them")
		}
		return nil
	},
}

// compromised is an agent whose old proxy process is a sleeper.
type compromised struct {
	*harness.Agent
	config   harness.Config
	addr     string
	sleeper  int
	old, new net.Conn // of two users, in the sleeper and in the newest process
}

func compromise(t *testing.T) *compromised {
	t.Helper()
	c := compromiseNewest(t, "")
	c.run(t, "upgrade")
	c.new = c.connect(t, "bob")
	return c
}

// compromiseNewest returns an agent with further services, whose only proxy process is the sleeper.
func compromiseNewest(t *testing.T, services string) *compromised {
	t.Helper()
	program := filepath.Join(t.TempDir(), "curfew")
	point := func(to string) {
		kit.Check(t, errors.Join(os.Symlink(to, program+".new"), os.Rename(program+".new", program)))
	}
	point(harness.Binary(t))
	c := &compromised{addr: fmt.Sprint("127.0.0.1:", peers.FreePort(t))}
	c.config = harness.Config{Program: program,
		Services: fmt.Sprintf("  - {name: echo, listen: ['%s'], upstream: '%s', allow: 'true'}\n",
			c.addr, peers.StartEcho(t)) + services}
	c.Agent = harness.Start(t, c.config)
	c.Program = harness.Binary(t)
	self, err := os.ReadFile("/proc/self/exe")
	script := fmt.Sprintf("#!/bin/sh\n[ \"$1\" != agent-proxy ] || %s=sleeper %s=%s exec %s/sleeper\nexec %s \"$@\"\n",
		roleVar, stateVar, c.State(), c.Dir, c.Program)
	for name, content := range map[string][]byte{"sleeper": self, "script": []byte(script)} {
		syscall.ForkLock.RLock() // a child of another test would keep the file busy
		err = errors.Join(err, os.WriteFile(filepath.Join(c.Dir, name), content, 0o755))
		syscall.ForkLock.RUnlock()
	}
	kit.Check(t, err)
	point(filepath.Join(c.Dir, "script"))
	c.run(t, "upgrade")
	c.sleeper, c.old = c.ProxyPID(t), c.connect(t, "alice")
	point(c.Program)
	return c
}

func (c *compromised) run(t *testing.T, command string) {
	t.Helper()
	c.MustCurfew(t, command, "--run", c.RunDir())
}

func (c *compromised) connect(t *testing.T, user string) net.Conn {
	t.Helper()
	_, files := c.CreateSession(t, user, time.Hour)
	conn := kit.Must(tls.Dial("tcp", c.addr, files.TLS(t, "echo")))(t)
	t.Cleanup(func() { conn.Close() })
	probe.MustWork(t, conn)
	return conn
}

func (c *compromised) attack(t *testing.T, name string) {
	t.Helper()
	order := filepath.Join(c.State(), "attack")
	kit.Check(t, os.Symlink(name, order))
	var report []byte
	harness.Eventually(t, "the attack", func() (err error) { report, err = os.ReadFile(order); return err })
	if string(report) != "<nil>" {
		t.Fatalf("%s", report)
	}
}

// Whatever an old process does, its connections stay within reach of kills, and those of others go on.
func TestOldProcessGainsNothing(t *testing.T) {
	for name := range retiredAttacks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := compromise(t)
			c.attack(t, name)
			switch name {
			case "outlive its age":
				c.config.Extra = "limits: {old_process_age: 1s}"
				c.Configure(t, c.config)
				c.run(t, "reload")
				harness.Eventually(t, "its end", func() error {
					if slices.Contains(c.Children(), c.sleeper) {
						return errors.New("it runs")
					}
					return nil
				})

				// With this limit, the next upgrade would end bob's connection without a kill.
				c.config.Extra = ""
				c.Configure(t, c.config)
				c.run(t, "reload")
			case "stall in a message":
				c.run(t, "upgrade")
			case "say that it is ready", "write audit records":
				c.run(t, "reload") // the newest process answers
				probe.MustWork(t, c.old)
				c.MustCurfew(t, "kill", "--subject", "alice")
			}
			probe.MustEnd(t, c.old)
			probe.MustWork(t, c.new)
			c.run(t, "upgrade")
			c.MustCurfew(t, "kill", "--subject", "bob")
			probe.MustEnd(t, c.new)

			c.MustCurfew(t, "audit", "verify")
			if kills := c.MustCurfew(t, "audit", "--action", "kill").Stdout; !strings.Contains(kills, "bob") {
				t.Errorf("the trail lacks the kill of bob:\n%s", kills)
			}
		})
	}
}
