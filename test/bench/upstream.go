// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
)

// The upstream's protocol has a command byte and a 64-bit length.
const (
	cmdDown = 'D' // send this number of bytes
	cmdUp   = 'U' // receive this number of bytes, then answer with one
	cmdEcho = 'E' // return each message of this length
)

// upstreamServer is the server behind the subjects, for plain TCP.
type upstreamServer struct {
	l  net.Listener
	wg sync.WaitGroup
}

// startEcho starts an upstreamServer. Each trial has its own, so the closed sockets of one trial take no ports from the next.
func startEcho(_ context.Context, s *setup) (stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s.upstream = l.Addr().String()
	u := &upstreamServer{l: l}
	u.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			u.wg.Go(func() {
				defer c.Close()
				_ = answer(c) // the client reports errors
			})
		}
	})
	return u.close, nil
}

func (u *upstreamServer) close() {
	u.l.Close()
	u.wg.Wait()
}

func answer(c net.Conn) error {
	var head [9]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return err
	}
	n := int64(binary.BigEndian.Uint64(head[1:]))
	switch head[0] {
	case cmdDown:
		return sendBytes(c, n)
	case cmdUp:
		if err := takeBytes(c, n); err != nil {
			return err
		}
		_, err := c.Write(head[:1])
		return err
	}
	msg := make([]byte, n)
	for {
		if _, err := io.ReadFull(c, msg); err != nil {
			return err
		}
		if _, err := c.Write(msg); err != nil {
			return err
		}
	}
}

func sendBytes(w io.Writer, n int64) error {
	piece := make([]byte, pieceSize)
	for n > 0 {
		m, err := w.Write(piece[:min(n, pieceSize)])
		if err != nil {
			return err
		}
		n -= int64(m)
	}
	return nil
}

func takeBytes(r io.Reader, n int64) error {
	piece := make([]byte, pieceSize)
	for n > 0 {
		m, err := r.Read(piece[:min(n, pieceSize)])
		if err != nil {
			return err
		}
		n -= int64(m)
	}
	return nil
}
