// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"bytes"
	"os/exec"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// Running is a running command.
type Running struct {
	Done   chan struct{} // closed at the end
	Stop   func()
	Ended  time.Time
	Result harness.Result

	output signal
}

// MustEnd waits until the command fails.
func (r *Running) MustEnd(t testing.TB) {
	t.Helper()
	select {
	case <-r.Done:
		if r.Result.Code <= 0 {
			t.Errorf("the command has succeeded, or was killed: %+v", r.Result)
		}
	case <-time.After(harness.Timeout):
		t.Fatal("the command does not end")
	}
}

// MustRun fails the test unless the command goes on printing.
func (r *Running) MustRun(t testing.TB) {
	t.Helper()

	select {
	case <-r.output: // of an earlier write
	default:
	}

	select {
	case <-r.output:
	case <-r.Done:
		t.Fatalf("the command has ended: %+v", r.Result)
	case <-time.After(harness.Timeout):
		t.Fatal("the command hangs: it prints nothing")
	}
}

// LongQuery prints for twenty minutes.
const LongQuery = "COPY (SELECT repeat('x', 8000), pg_sleep(0.02) FROM generate_series(1, 60000) i) TO STDOUT"

// Psql starts LongQuery through curfew connect, and waits for its first output.
func (u *User) Psql(t testing.TB) *Running {
	t.Helper()
	return u.StartPsql(t, u.Command(t, "connect", "db", "--", "sh", "-c",
		`exec psql "host=127.0.0.1 port=$CURFEW_PORT user=postgres dbname=postgres sslmode=disable" -c "`+LongQuery+`"`))
}

// StartPsql starts a command that runs psql, and waits for its first output.
func (u *User) StartPsql(t testing.TB, cmd *exec.Cmd) *Running {
	t.Helper()
	out := make(signal, 1)
	var errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = out, &errOut
	u.Start(t, cmd)
	r := &Running{Done: make(chan struct{}), Stop: func() { _ = cmd.Process.Kill() }, output: out}
	go func() {
		defer close(r.Done)
		_ = cmd.Wait() // the exit code has the result
		r.Ended, r.Result = time.Now(), harness.Result{Stderr: errOut.String(), Code: cmd.ProcessState.ExitCode()}
	}()
	t.Cleanup(func() { r.Stop(); <-r.Done })
	select {
	case <-out:
	case <-r.Done:
		t.Fatalf("psql: %+v", r.Result)
	case <-time.After(harness.Timeout):
		t.Fatal("psql prints nothing")
	}
	return r
}

// signal has an element after each write.
type signal chan struct{}

func (s signal) Write(b []byte) (int, error) {
	select {
	case s <- struct{}{}:
	default:
	}
	return len(b), nil
}
