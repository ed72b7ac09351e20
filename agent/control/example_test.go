// SPDX-License-Identifier: Apache-2.0

//go:build linux

package control_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/control/server"
	"github.com/curfew-proxy/curfew/internal/session"
)

// A program ends the sessions of a user, as curfew kill does.
func ExampleClient() {
	socket, stop := startAgent() // a real agent has /run/curfew/control.sock, which needs root
	defer stop()

	ctx := context.Background()
	client := control.NewClient(socket)

	// A kill that has begun and then failed returns an error with its result. KillOutcome unpacks that.
	request := api.KillRequest{Subject: "alice", Reason: "laptop stolen"}
	result, err := api.KillOutcome(client.Kill(ctx, request))
	if err != nil {
		log.Fatal(err)
	}

	// Only the verdict says whether access was terminated.
	fmt.Println("connections destroyed:", result.Totals().Destroyed)
	fmt.Println("access terminated:", result.Judged(request).Over)

	// Errors have a code for programs, and a message for people.
	_, err = client.Kill(ctx, api.KillRequest{})
	if refused, ok := errors.AsType[*api.Error](err); ok {
		fmt.Printf("%s: %s\n", refused.Code, refused.Message)
	}

	// Output:
	// connections destroyed: 2
	// access terminated: true
	// bad-request: nothing is selected
}

// startAgent serves the real API on a temporary socket, in front of a standIn.
func startAgent() (socket string, stop func()) {
	dir, err := os.MkdirTemp("", "example-")
	if err != nil {
		log.Fatal(err)
	}

	socket = filepath.Join(dir, "control.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		log.Fatal(err)
	}

	agent := server.New(server.Config{Actor: standIn{}, Fanout: fanout.Alone("", ""), Metrics: http.NotFoundHandler(),
		Settings: settings.NewLive(&settings.Proxy{Owner: uint32(os.Geteuid())}), Log: slog.Default()})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- agent.Serve(ctx, listener, agent.AsRoot()) }()

	return socket, func() {
		cancel()
		if err := errors.Join(<-done, os.RemoveAll(dir)); err != nil {
			log.Fatal(err)
		}
	}
}

// standIn answers each kill as an agent does that has one session with two connections.
type standIn struct{ server.Actor }

func (standIn) Kill(context.Context, api.KillRequest, api.Caller) (api.KillResult, error) {
	ended := []session.ID{session.NewID()}
	return api.KillResult{Sessions: ended, Destroyed: 2, Verified: true, StatementsChecked: true}, nil
}
