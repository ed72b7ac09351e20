// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// TestCommandThatSends is the command of the tests below. CURFEW_TEST_STEPS says what it does; a number sends bytes.
func TestCommandThatSends(t *testing.T) {
	steps := os.Getenv("CURFEW_TEST_STEPS")
	if steps == "" {
		return
	}
	var c *net.TCPConn
	for step := range strings.FieldsSeq(steps) {
		switch step {
		case "connect":
			c = dial(t, net.JoinHostPort(os.Getenv("CURFEW_HOST"), os.Getenv("CURFEW_PORT")))
		case "shut":
			_ = c.CloseWrite()
		case "read":
			_, _ = c.Read(make([]byte, 1)) // the test may break the connection
		default:
			size, _ := strconv.Atoi(step)
			if _, err := c.Write(make([]byte, size)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	_, _ = os.Stdout.WriteString("closed")
	os.Exit(0)
}

// closing is the output of TestCommandThatSends. The channel is closed when the command has closed its connection.
type closing chan struct{}

func (c closing) Write(p []byte) (int, error) {
	if string(p) == "closed" {
		close(c)
	}
	return len(p), nil
}

// runSteps runs TestCommandThatSends against a service.
func runSteps(t *testing.T, steps string, service func(a *fakeAgent, c *tls.Conn, closed closing),
	change ...func(*Tunnel)) error {
	t.Helper()
	t.Setenv("CURFEW_TEST_STEPS", steps)
	closed := make(closing)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	a.serve = func(c *tls.Conn) { service(a, c, closed) }
	tunnel, _ := openTunnel(t, a)
	tunnel.settings.Protocol = "tcp"
	for _, f := range change {
		f(tunnel)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	err := tunnel.Run(ctx, Command{Args: []string{os.Args[0], "-test.run=^TestCommandThatSends$"}, Out: closed})
	if _, failed := errors.AsType[*CommandError](err); failed || ctx.Err() != nil {
		t.Fatalf("Run = %v, %v", err, ctx.Err())
	}
	return err
}

func greet(c *tls.Conn) { _, _ = c.Write([]byte("x")) }

func TestRunDeliversWhatTheCommandHasSent(t *testing.T) {
	const size = 2_000_000
	received := make(chan int64, 1)
	err := runSteps(t, "connect read "+strconv.Itoa(size), func(_ *fakeAgent, c *tls.Conn, closed closing) {
		greet(c)
		<-closed
		var total int64
		for { // slower than the end of a process
			n, err := io.CopyN(io.Discard, c, 16<<10)
			total += n
			if err != nil {
				break
			}
			time.Sleep(time.Millisecond)
		}
		received <- total
	})
	select {
	case n := <-received:
		if err != nil || n != size {
			t.Errorf("Run = %v, and %d of %d bytes have arrived", err, n, size)
		}
	default:
		t.Errorf("Run = %v before the service has read the data", err)
	}
}

func TestRunFailsIfTheConnectionBreaksAfterTheCommandHasClosed(t *testing.T) {
	err := runSteps(t, "connect read 100", func(a *fakeAgent, c *tls.Conn, closed closing) {
		greet(c)
		<-closed
		a.reset()
	})
	if err == nil {
		t.Error("a loss looks like a normal end")
	}
}

// psql says goodbye and ends its own TLS. PostgreSQL closes without reading both, and so resets the connection.
func TestRunAcceptsAnUnreadGoodbye(t *testing.T) {
	for last, wantError := range map[string]bool{"30": false, "1000": true} {
		err := runSteps(t, "connect 1 read "+last, func(a *fakeAgent, c *tls.Conn, closed closing) {
			_, _ = c.Read(make([]byte, 1))
			greet(c)
			_, _ = io.Copy(io.Discard, c) // until the tunnel has seen the end of the command's stream
			a.reset()
		})
		if (err != nil) != wantError {
			t.Errorf("%s last bytes: Run = %v", last, err)
		}
	}
}

// The command has its answer while most of its data still waits in buffers.
func TestRunWaitsForAServiceThatReportsProgress(t *testing.T) {
	const size, piece = 60_000, 3_000
	received := make(chan int64, 1)
	err := runSteps(t, "connect "+strconv.Itoa(size)+" read", func(_ *fakeAgent, c *tls.Conn, closed closing) {
		total, err := io.CopyN(io.Discard, c, piece)
		time.Sleep(100 * time.Millisecond) // a slow service
		greet(c)
		<-closed
		for n := int64(0); err == nil; total += n {
			time.Sleep(50 * time.Millisecond)
			greet(c)
			n, err = io.CopyN(io.Discard, c, piece)
		}
		received <- total
	})
	if err != nil || len(received) == 0 || <-received != size {
		t.Errorf("Run = %v before the service has read all data", err)
	}
}

func TestRunFailsIfAServiceBreaksWhileItReportsProgress(t *testing.T) {
	for lateReports := range 2 {
		err := runSteps(t, "connect 60000 read", func(a *fakeAgent, c *tls.Conn, _ closing) {
			_, _ = io.CopyN(io.Discard, c, 60_000) // as the agent's buffers do
			greet(c)
			_, _ = io.Copy(io.Discard, c) // until the tunnel has seen the end of the command's stream
			for range lateReports {
				greet(c)
			}
			a.reset()
		})
		if err == nil {
			t.Errorf("%d late reports: a loss looks like a normal end", lateReports)
		}
	}
}

// The last bytes look like a goodbye, but the agent has not taken the upload before them.
func TestRunFailsIfAGoodbyeFollowsALostUpload(t *testing.T) {
	err := runSteps(t, "connect 1000000 read 30", func(a *fakeAgent, c *tls.Conn, closed closing) {
		_, _ = io.CopyN(io.Discard, c, 3000)
		time.Sleep(100 * time.Millisecond) // a slow service; the result is the same at any speed
		greet(c)
		<-closed
		time.Sleep(100 * time.Millisecond)
		a.reset()
	})
	if err == nil {
		t.Error("a loss looks like a normal end")
	}
}

func TestRunFailsIfADatabaseBreaksBeforeItHasAnsweredAnUpload(t *testing.T) {
	for _, protocol := range []string{"redis", "postgres", "mysql"} {
		err := runSteps(t, "connect 1 read 1000", func(a *fakeAgent, c *tls.Conn, _ closing) {
			_, _ = c.Read(make([]byte, 1))
			greet(c)
			_, _ = io.Copy(io.Discard, c) // as the agent's buffers do
			a.reset()
		}, func(tunnel *Tunnel) { tunnel.settings.Protocol = protocol })
		if err == nil {
			t.Errorf("%s: a loss looks like a normal end", protocol)
		}
	}
}

// The service has read everything, and the command has read the answer.
func TestRunAcceptsAServiceThatStaysOpen(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	err := runSteps(t, "connect 10 shut read", func(_ *fakeAgent, c *tls.Conn, _ closing) {
		_, _ = io.Copy(io.Discard, c)
		greet(c)
		<-t.Context().Done()
	})
	if err != nil {
		t.Errorf("answer after a half-close: Run = %v", err)
	}
	err = runSteps(t, "connect 1 read 30", func(_ *fakeAgent, c *tls.Conn, _ closing) {
		_, _ = c.Read(make([]byte, 1))
		greet(c)
		_, _ = io.Copy(io.Discard, c)
		<-t.Context().Done()
	})
	if err != nil {
		t.Errorf("goodbye: Run = %v", err)
	}
}

func TestRunGivesUpOnAServiceThatDoesNotRead(t *testing.T) {
	err := runSteps(t, "connect read 1000000", func(_ *fakeAgent, c *tls.Conn, _ closing) {
		greet(c)
		<-t.Context().Done()
	}, func(tunnel *Tunnel) { tunnel.patience = 100 * time.Millisecond })
	if !errors.Is(err, errUnconfirmed) {
		t.Errorf("Run = %v", err)
	}
}

// The command can be gone before its connection is accepted, and before its user is known.
func TestRunDeliversAShortMessageOrFails(t *testing.T) {
	for _, others := range []bool{false, true} {
		for range 10 {
			received := make(chan int64, 1)
			err := runSteps(t, "connect 5", func(_ *fakeAgent, c *tls.Conn, _ closing) {
				n, _ := io.Copy(io.Discard, c)
				received <- n
			}, func(tunnel *Tunnel) { tunnel.AllowOtherUsers = others })
			if arrived := len(received) == 1 && <-received == 5; arrived != (err == nil) || others && !arrived {
				t.Fatalf("other users %t: Run = %v, and the message has arrived: %t", others, err, arrived)
			}
		}
	}
}

func TestRunDoesNotWaitForAServiceThatHasAnswered(t *testing.T) {
	err := runSteps(t, "connect 1 read", func(_ *fakeAgent, c *tls.Conn, _ closing) {
		_, err := c.Read(make([]byte, 1))
		for err == nil { // an endless download
			_, err = c.Write(make([]byte, 1<<10))
		}
	})
	if err != nil {
		t.Errorf("Run = %v", err)
	}
}

func TestRunAcceptsThatACommandTriesAgain(t *testing.T) {
	for steps, wantError := range map[string]bool{"connect 1 read": true, "connect 1 read connect 1 read": false} {
		first := make(chan struct{}, 1)
		first <- struct{}{}
		err := runSteps(t, steps, func(a *fakeAgent, c *tls.Conn, _ closing) {
			select {
			case <-first:
				_, _ = c.Read(make([]byte, 1))
				a.reset()
			default:
				echo(c)
			}
		})
		if (err != nil) != wantError {
			t.Errorf("%s: Run = %v", steps, err)
		}
	}
}

// A write to a program that has closed its connection fails. Its data must still go on, also without a command.
func TestAnswerToAClosedProgramDropsNothing(t *testing.T) {
	const size = 50_000
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	received := make(chan int64, 1)
	a.serve = func(c *tls.Conn) {
		greet(c)
		n, _ := io.Copy(io.Discard, c)
		received <- n
	}
	tunnel, _ := openTunnel(t, a)
	program := &closedProgram{data: strings.NewReader(strings.Repeat("x", size)), written: make(chan struct{})}
	err := tunnel.serveOne(t.Context(), program, new(delivery))
	if n := <-received; n != size || err != nil {
		t.Errorf("%d of %d bytes have arrived: %v", n, size, err)
	}
}

// closedProgram is a local connection whose data can be read only after a write has failed.
type closedProgram struct {
	net.Conn
	data    io.Reader
	written chan struct{}
}

func (c *closedProgram) Read(p []byte) (int, error) {
	<-c.written
	return c.data.Read(p[:min(len(p), 10)])
}

func (c *closedProgram) Write([]byte) (int, error) {
	close(c.written)
	return 0, syscall.EPIPE
}

func (*closedProgram) CloseWrite() error { return nil }
func (*closedProgram) Close() error      { return nil }

// The agent has the whole upload. The service echoes a part of it, and then fails.
func TestRunTakesNoEchoForADownload(t *testing.T) {
	err := runSteps(t, "connect read 500000", func(a *fakeAgent, c *tls.Conn, _ closing) {
		greet(c)
		_, _ = io.Copy(io.Discard, c)
		_, _ = c.Write(make([]byte, 100_000))
		time.Sleep(3 * writePause) // a slow service
		a.reset()
	})
	if err == nil {
		t.Error("a loss looks like a normal end")
	}
}

// A connection can wait for its turn while a later one fails. Only a connection made after a loss is another try.
func TestPacedConnectionDoesNotClearALaterLoss(t *testing.T) {
	failed := time.Now()
	for delay, wantError := range map[time.Duration]bool{-time.Second: true, time.Second: false} {
		d := &delivery{seen: errUnconfirmed, seenAt: failed}
		d.connected(failed.Add(delay))
		if err := d.loss("db"); (err != nil) != wantError {
			t.Errorf("accepted %v after the loss: %v", delay, err)
		}
	}
}
