// SPDX-License-Identifier: Apache-2.0

package stall

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

const timeout = 3 * time.Second

// guards are the ways to put the timeout on a connection.
var guards = map[string]func(*testing.T, net.Conn) io.ReadWriter{
	"deadline": func(_ *testing.T, c net.Conn) io.ReadWriter {
		c = Conn(c)
		_ = c.SetDeadline(time.Now().Add(timeout))
		return c
	},
	"nested contexts": func(t *testing.T, c net.Conn) io.ReadWriter {
		ctx := t.Context()
		for _, limit := range []time.Duration{timeout, 2 * timeout} {
			var cancel func()
			ctx, cancel = WithTimeout(ctx, limit)
			t.Cleanup(cancel)
		}
		context.AfterFunc(ctx, func() { c.Close() })
		return Watch(ctx, c)
	},
}

func TestOnlyRealProgressEarnsTime(t *testing.T) {
	directions := map[string][2]func(io.ReadWriter, []byte) (int, error){
		"read":  {readFull, io.ReadWriter.Write},
		"write": {io.ReadWriter.Write, readFull},
	}
	peers := []struct {
		name               string
		perSecond, seconds int
		lasts              time.Duration
	}{
		{"silent", 0, 0, timeout},
		{"single bytes", 1, 60, timeout},
		{"slow", piece, 60, time.Minute + timeout},
		{"a burst, then silent", 1 << 20, 1, time.Second + timeout},
	}

	for guardName, guard := range guards {
		for direction, moves := range directions {
			for _, peer := range peers {
				synctest.Test(t, func(t *testing.T) {
					near, far := net.Pipe()
					go func() {
						for range peer.seconds {
							time.Sleep(time.Second)
							_, _ = moves[1](far, make([]byte, peer.perSecond))
						}
					}()

					began := time.Now()
					_, err := moves[0](guard(t, near), make([]byte, 2<<20))
					if took := time.Since(began).Round(time.Second); err == nil || took != peer.lasts {
						t.Errorf("%s, %s, %s: %v after %v, want an error after %v",
							guardName, direction, peer.name, err, took, peer.lasts)
					}

					near.Close()
					time.Sleep(time.Minute) // for the peer
				})
			}
		}
	}
}

func readFull(from io.ReadWriter, p []byte) (int, error) { return io.ReadFull(from, p) }

func TestTheCauseIsADeadline(t *testing.T) {
	ctx, cancel := WithTimeout(t.Context(), 0)
	defer cancel()

	<-ctx.Done()
	if cause := context.Cause(ctx); !errors.Is(cause, context.DeadlineExceeded) {
		t.Error(cause)
	}
}

func TestBodyRepeatsItsFirstError(t *testing.T) {
	answer := Body(t.Context(), io.NopCloser(iotest.TimeoutReader(strings.NewReader("{}"))))

	_, first := io.ReadAll(answer)
	if _, again := answer.Read(make([]byte, 1)); first != iotest.ErrTimeout || again != first {
		t.Errorf("first %v, then %v", first, again)
	}
}
