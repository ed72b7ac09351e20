// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"fmt"
	"io"
)

// errTruncated is returned where a TLS peer closed its connection without the alert that ends a stream (close_notify).
var errTruncated = fmt.Errorf("closed without close_notify: %w", io.ErrUnexpectedEOF)

// leg is one side of a relay. One goroutine may read and another may write at the same time.
type leg interface {
	// read waits for payload, and returns at least a byte. It holds no buffer while it waits. The caller must free the chunk. The error
	// is io.EOF at the end of the stream, and wraps io.ErrUnexpectedEOF if the stream was cut short.
	read() (*chunk, error)
	// write sends all payload of c, and may overwrite it. The caller must still free c.
	write(c *chunk) error
	// closeWrite ends the stream to the peer. Reads go on.
	closeWrite() error
	// truncate ends the stream to the peer, in a way that shows that it was cut short. After an error, the connection must be reset.
	truncate() error
}

// alerter is a leg that can send TLS alerts.
type alerter interface {
	alert(description uint8) error
}

// plainLeg is a leg without TLS.
type plainLeg struct {
	sock *socket
}

func (l *plainLeg) read() (*chunk, error) { return l.sock.scatter() }

func (l *plainLeg) write(c *chunk) error { return l.sock.send(c.gather()...) }

func (l *plainLeg) closeWrite() error { return l.sock.tcp.CloseWrite() }

var errNeedsReset = errors.New("plain TCP can only signal an incomplete stream with a reset")

func (l *plainLeg) truncate() error { return errNeedsReset }

// writeBytes sends p as payload.
func writeBytes(l leg, p []byte) error {
	for len(p) > 0 {
		c, rest := chunkOf(p)
		err := l.write(c)
		c.free()
		if err != nil {
			return err
		}
		p = rest
	}
	return nil
}

// pump copies payload from src to dst until src ends, and then returns io.EOF. It calls note with the number of bytes before it sends them.
func pump(dst, src leg, note func(int)) error {
	for {
		c, err := src.read()
		if err == io.EOF {
			return io.EOF
		}
		if err != nil {
			return &legError{src, err}
		}
		note(c.payload())
		err = dst.write(c)
		c.free()
		if err != nil {
			return &legError{dst, err}
		}
	}
}

// legError is an error of one leg.
type legError struct {
	leg leg
	err error
}

func (e *legError) Error() string { return e.err.Error() }
func (e *legError) Unwrap() error { return e.err }

// errorAt returns err as a *legError, unless it is nil.
func errorAt(l leg, err error) error {
	if err == nil {
		return nil
	}
	return &legError{l, err}
}
