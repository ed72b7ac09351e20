// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// upSocket is a Unix socket in the home directory. `curfew up` answers there what it does, and can be stopped. Only the user can reach it.
const upSocket = "up.sock"

// Requests on upSocket, each a line.
const (
	upDescribe = "describe" // the answer is an Up in JSON
	upStop     = "stop"     // one answer at once, and one when all has ended
)

// upVersion is the version of the requests and answers. An answer without one has version 1. Later versions must name
// their requests differently, except upStop.
const upVersion = 1

// upAnswer is an answer on upSocket.
type upAnswer struct {
	*Up
	Version int    `json:"version"`
	Error   string `json:"error,omitempty"`
	// Undelivered is the text of an ErrUndelivered.
	Undelivered string `json:"undelivered,omitempty"`
}

// upTimeout limits a request on upSocket.
const upTimeout = 5 * time.Second

// Up describes a running `curfew up`.
type Up struct {
	Agent    Address           `json:"agent"`
	Services map[string]string `json:"services"` // the local host:port of each service
	// Private has the services whose ports serve only this user. All users of this computer can use the others.
	Private []string `json:"private,omitempty"`
	// Closing means that the ports are closed, and the process ends when it has delivered the last data.
	Closing bool `json:"closing,omitempty"`
	// Problems has the services whose ports could not be opened, or only on 127.0.0.1.
	Problems map[string]Problem `json:"problems,omitempty"`
	// AgentProblem says why the agent has not listed the services. The ports are then those of its last list.
	AgentProblem *Problem `json:"agent_problem,omitempty"`
	// Presence is that of the process, whose surroundings can differ from a terminal's.
	Presence *Presence `json:"presence,omitempty"`
}

// Problem says why local ports do not work, and what the user can do.
type Problem struct {
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

func problemOf(err error) *Problem {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return &Problem{Message: e.Message, Hint: e.Hint}
	}
	return &Problem{Message: err.Error()}
}

// problemWith returns the problem of a service's port, or nil.
func (up *Up) problemWith(service string) *Problem {
	if problem, found := up.Problems[service]; found {
		return &problem
	}
	return nil
}

// listenUp opens the socket. The caller must have the lock, so that another socket is one that a killed process has left.
func listenUp(home string) (net.Listener, error) {
	path := filepath.Join(home, upSocket)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove old socket: %w", err)
	}
	l, err := listenPrivate(home)
	if err != nil {
		return nil, fmt.Errorf("open socket: %w", err)
	}
	return l, nil
}

// answerUp answers requests until l is closed. Stop must return when all has ended, with nil or ErrUndelivered.
func answerUp(l net.Listener, describe func() Up, stop func() error) {
	var answering sync.WaitGroup
	defer answering.Wait()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		answering.Go(func() {
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(upTimeout))
			switch request, _ := bufio.NewReader(conn).ReadString('\n'); request {
			case upDescribe + "\n":
				_ = json.NewEncoder(conn).Encode(upAnswer{Up: new(describe()), Version: upVersion}) // the other process may be gone
			case upStop + "\n":
				answerStop(conn, stop)
			default:
				_ = json.NewEncoder(conn).Encode(upAnswer{Version: upVersion,
					Error: "the running `curfew up` is too old to support this request: run curfew down, then curfew up"})
			}
		})
	}
}

// answerStop answers upStop. The other process may be gone, so errors do not matter.
func answerStop(conn net.Conn, stop func() error) {
	answers, answer := json.NewEncoder(conn), upAnswer{Version: upVersion}
	_ = answers.Encode(answer)
	if lost := stop(); lost != nil {
		answer.Undelivered = lost.Error()
	}
	_ = conn.SetDeadline(time.Now().Add(upTimeout))
	_ = answers.Encode(answer)
}

// askUp sends a request to a running `curfew up`, and returns the answer. The error is fs.ErrNotExist if none runs.
func askUp(ctx context.Context, home, request string) ([]byte, error) {
	conn, err := dialPrivate(ctx, home)
	if err != nil {
		return nil, fs.ErrNotExist // or a killed process has left the socket
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	if _, err := io.WriteString(conn, request+"\n"); err != nil {
		return nil, fmt.Errorf("ask curfew up: %w", err)
	}
	answer, err := io.ReadAll(conn)
	if err != nil {
		return nil, fmt.Errorf("ask curfew up: %w", err)
	}
	return answer, nil
}

// stopUpIn ends the `curfew up` with its socket in a directory.
func stopUpIn(ctx context.Context, dir string) error {
	answer, err := askUp(ctx, dir, upStop)
	if err != nil || len(answer) == 0 {
		return err
	}
	_, second, _ := bytes.Cut(answer, []byte("\n"))
	var last upAnswer
	if json.Unmarshal(second, &last) != nil {
		return fmt.Errorf("services %w: the process serving their ports was stopped during delivery", ErrUndelivered)
	}
	if last.Undelivered != "" {
		return undeliveredError(last.Undelivered)
	}
	return nil
}

// undeliveredError is the ErrUndelivered of another process.
type undeliveredError string

func (e undeliveredError) Error() string { return string(e) }
func (undeliveredError) Unwrap() error   { return ErrUndelivered }

// RunningUp returns what the user's first `curfew up` does. The error is fs.ErrNotExist if none runs.
func RunningUp(ctx context.Context, home string) (Up, error) {
	var up Up
	answer, err := askUp(ctx, home, upDescribe)
	decoded := upAnswer{Up: &up}
	if err == nil {
		err = json.Unmarshal(answer, &decoded)
	}
	if decoded.Version > upVersion {
		return Up{}, fmt.Errorf("the running `curfew up` is from a newer Curfew (message version %d): "+
			"use that version, or run curfew down", decoded.Version)
	}
	return up, err
}
