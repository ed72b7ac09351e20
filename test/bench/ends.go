// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"time"
)

// In the loads "end-...", an operator ends a connection with an endless transfer. All figures count from the moment
// before the operator's command, at the reader's socket.
//
// The loads "tunnel-end-..." do the same through a local port of curfew up or ssh -L. The reader of a download is then
// behind that port, so its figures include what had reached the user's computer before. A further row leaves that out.

const (
	arrivedName  = ": kB that arrive"
	lastByteName = ": ms to the last byte"
	readName     = ": kB that the program reads"
	reachedName  = ": kB that reach the computer"
)

// scene is a transfer that is ended.
type scene struct {
	name, about string
	slow        bool // the reader takes sizes.slowRate
	upload      bool // the reader is the server
	stopped     bool // the proxy hangs
	tunnel      bool // the client connects to a local port
}

func endLoads() (list []load) {
	transfers := []scene{
		{name: "end-slow", about: "a client reads slowly (1 MB/s by default)", slow: true},
		{name: "end-fast", about: "a client reads as fast as it can"},
		{name: "end-upload", about: "a server reads slowly (1 MB/s by default)", slow: true, upload: true},
	}

	for _, tunnel := range []bool{false, true} {
		for _, s := range transfers {
			if tunnel {
				s.name = "tunnel-" + s.name
				s.about = "through curfew up or ssh -L, " + s.about
				s.tunnel = true
			}
			list = append(list, s.load("Curfew's API, HAProxy's socket, or SIGKILL for the connection's sshd"))

			s.name += "-stopped"
			s.stopped = true
			list = append(list, s.load("SIGSTOP for the proxy comes first. Then curfew kill --local, or SIGKILL for a peer"))
		}
	}
	return list
}

func (s scene) load(how string) load {
	// The rows without a goal can have a zero on both sides.
	arrived, lastByte := metric{name: s.name + arrivedName}, metric{name: s.name + lastByteName}
	if !s.slow && !s.stopped {
		lastByte.goal = 1
	}
	if s.slow && (s.tunnel || !s.stopped) {
		arrived.goal = 0.2
	}

	metrics := []metric{arrived, lastByte, {name: s.name + readName}}
	if s.waitsOnComputer() {
		metrics = append(metrics, metric{name: s.name + reachedName})
	}

	// A local port has buffers of its own, so it is compared only with another local port.
	peers := []string{haproxy, smallHAProxy}
	if s.tunnel {
		peers = []string{ssh}
	}

	return load{name: s.name, about: s.about + ", until the connection is ended.\n" + how,
		peers: peers, protocol: "tcp", tunnel: s.tunnel, ends: true, upstream: startHandOver, take: s.take,
		metrics: metrics}
}

// waitsOnComputer reports whether data can wait in a program on the user's computer before it reaches the reader.
func (s scene) waitsOnComputer() bool { return s.tunnel && !s.upload }

// startHandOver starts an upstream that leaves a client's connection to the trial.
func startHandOver(_ context.Context, s *setup) (stop func(), err error) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}

	s.upstream = l.Addr().String()
	s.accept = func() (net.Conn, error) {
		deadline := time.Now().Add(time.Minute)
		_ = l.SetDeadline(deadline) // fails on a closed socket only

		for {
			conn, err := l.Accept()
			if err != nil {
				return nil, err
			}

			_ = conn.SetDeadline(deadline)
			if _, err := conn.Read(make([]byte, 1)); err == nil {
				return conn, nil
			}
			conn.Close() // it has only tried whether the subject listens
		}
	}
	return func() { l.Close() }, nil
}

func (s scene) take(t *trial) error {
	var working sync.WaitGroup
	defer working.Wait()

	flow, err := connectTransfer(t, s.upload)
	defer flow.close()
	if err != nil {
		return err
	}

	var lastByte time.Time
	readErr := make(chan error, 1)
	working.Go(func() { _ = sendBytes(flow.writer, math.MaxInt64) }) // until the end
	working.Go(func() {
		var err error
		lastByte, err = flow.readAll(s.slow, t.sizes.slowRate)
		readErr <- err
	})

	// A slow reader's kernel takes data in bursts. The end must not always come at the same point between two.
	if err := pause(t.ctx, t.sizes.fill+rand.N(t.sizes.fill/2+1)); err != nil {
		return err
	}
	tunnel := tunnelSocket(-1)
	if s.waitsOnComputer() {
		if tunnel, err = openTunnelSocket(t.processes[len(t.processes)-1]); err != nil {
			return err
		}
		defer tunnel.close()
	}
	end, resume, err := t.ending.prepare(t.ctx, s.stopped)
	if err != nil {
		return err
	}
	defer resume()

	before, reachedBefore := flow.socket.progress(), tunnel.received()
	began := time.Now()
	if err := end(); err != nil {
		return err
	}
	if before.over || before.read == 0 {
		return errors.New("the transfer did not run at the end")
	}

	if err := <-readErr; err != nil {
		return err
	}
	after := flow.socket.progress()

	t.values[s.name+arrivedName] = float64(after.arrived-before.arrived) / 1e3
	t.values[s.name+lastByteName] = max(0, lastByte.Sub(began).Seconds()*1e3)
	t.values[s.name+readName] = float64(after.read-before.read) / 1e3
	if s.waitsOnComputer() {
		t.values[s.name+reachedName] = float64(tunnel.received()-reachedBefore) / 1e3
	}
	return nil
}

// transfer is both ends of a connection through a subject.
type transfer struct {
	writer io.Writer
	reader io.Reader
	socket *stampedConn // below reader
	open   []net.Conn
}

func (f *transfer) close() { closeAll(f.open) }

// connectTransfer returns a transfer that the caller must close, also after an error.
func connectTransfer(t *trial, upload bool) (*transfer, error) {
	f := new(transfer)
	watch := func(conn net.Conn, err error) (*stampedConn, error) {
		if err != nil {
			return nil, err
		}
		f.open = append(f.open, conn)
		return newStampedConn(conn.(*net.TCPConn))
	}

	socket, err := watch(net.Dial("tcp", t.addr))
	if err != nil {
		return f, err
	}
	var client net.Conn = socket
	if !t.plain {
		client = tls.Client(socket, t.pki.clientConfig())
	}

	_ = client.SetDeadline(time.Now().Add(time.Minute)) // fails on a closed socket only
	if _, err := client.Write([]byte{0}); err != nil {
		return f, err
	}
	server, err := watch(t.accept())
	if err != nil {
		return f, err
	}

	if upload {
		return &transfer{writer: client, reader: server, socket: server, open: f.open}, nil
	}
	return &transfer{writer: server, reader: client, socket: socket, open: f.open}, nil
}

// readAll reads to the end, and returns when the last payload arrived. A slow reader hurries once no more can arrive.
func (f *transfer) readAll(slow bool, rate int) (last time.Time, err error) {
	piece := make([]byte, 16<<10)
	for due := time.Now(); ; {
		n, err := f.reader.Read(piece)
		if n > 0 {
			last = f.socket.lastArrival
		}

		if errors.Is(err, os.ErrDeadlineExceeded) {
			return last, fmt.Errorf("the connection does not end: %w", err)
		} else if err != nil {
			return last, nil
		}

		if slow && !f.socket.progress().over {
			due = due.Add(time.Duration(n) * time.Second / time.Duration(rate))
			time.Sleep(time.Until(due))
		}
	}
}
