// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	requestSize = 64
	dialers     = 4
	pieceSize   = 64 << 10
)

// client connects to a subject.
type client struct {
	addr   string
	config *tls.Config // nil: without TLS, to the local port of a tunnel
}

func (c *client) dial() (net.Conn, error) {
	dialer := &net.Dialer{Timeout: 10 * time.Second}
	if c.config == nil {
		return dialer.Dial("tcp", c.addr)
	}
	return tls.DialWithDialer(dialer, "tcp", c.addr, c.config)
}

// open connects and sends a command.
func (c *client) open(cmd byte, n int64) (net.Conn, error) {
	conn, err := c.dial()
	if err != nil {
		return nil, err
	}
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return nil, err
	}
	head := binary.BigEndian.AppendUint64([]byte{cmd}, uint64(n))
	if _, err := conn.Write(head); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// openEcho opens a connection and waits for the answer to one request.
func (c *client) openEcho() (net.Conn, error) {
	conn, err := c.open(cmdEcho, requestSize)
	if err != nil {
		return nil, err
	}
	if err := request(conn, make([]byte, requestSize)); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func request(conn net.Conn, msg []byte) error {
	if _, err := conn.Write(msg); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, msg)
	return err
}

// once opens a connection for one request.
func (c *client) once() error {
	conn, err := c.openEcho()
	if err != nil {
		return err
	}
	return conn.Close()
}

func (c *client) down(mib int) error {
	n := int64(mib) << 20
	conn, err := c.open(cmdDown, n)
	if err != nil {
		return err
	}
	defer conn.Close()
	return takeBytes(conn, n)
}

func (c *client) up(mib int) error {
	n := int64(mib) << 20
	conn, err := c.open(cmdUp, n)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := sendBytes(conn, n); err != nil {
		return err
	}
	return takeBytes(conn, 1)
}

// connections opens n connections and closes each after one request.
func (c *client) connections(n int) error {
	var g errgroup.Group
	for d := range dialers {
		g.Go(func() error {
			for i := d; i < n; i += dialers {
				if err := c.once(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// requests sends n requests over all connections, one at a time on each. It returns their durations, sorted.
func (c *client) requests(conns []net.Conn, n int) ([]time.Duration, error) {
	var g errgroup.Group
	took := make([][]time.Duration, len(conns))
	for i, conn := range conns {
		g.Go(func() error {
			msg := make([]byte, requestSize)
			for range max(1, n/len(conns)) {
				start := time.Now()
				if err := request(conn, msg); err != nil {
					return err
				}
				took[i] = append(took[i], time.Since(start))
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	all := slices.Concat(took...)
	slices.Sort(all)
	return all, nil
}

// hold opens n connections and leaves them open. Each has had one request.
func (c *client) hold(n int) ([]net.Conn, error) {
	var g errgroup.Group
	opened := make([][]net.Conn, dialers)
	for d := range dialers {
		g.Go(func() error {
			for i := d; i < n; i += dialers {
				conn, err := c.openEcho()
				if err != nil {
					return err
				}
				opened[d] = append(opened[d], conn)
			}
			return nil
		})
	}
	err := g.Wait()
	conns := slices.Concat(opened...)
	if err != nil {
		closeAll(conns)
		return nil, fmt.Errorf("after %d connections: %w", len(conns), err)
	}
	return conns, nil
}

func closeAll(conns []net.Conn) {
	for _, c := range conns {
		c.Close()
	}
}
