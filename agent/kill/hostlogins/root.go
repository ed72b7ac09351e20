// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package hostlogins tracks and kills the processes of SSH logins on a connector's host. The host knows each login only
// by a label. The node that carried the login knows its user, and decides when it ends: see package logins.
//
//	root.go    the root process, which has the kernel's records and never reads from the network
//	client.go  the connector's end of that process's socket
//	state.go   what the connector tells a node about a login
package hostlogins

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/bpf/procmark"
)

const (
	// Instance is the default name of the root process's pins.
	Instance = "curfew-connector-processes"
	// DefaultRun is the default directory for its socket.
	DefaultRun = "/run/" + Instance
)

// InstanceOf returns the name of the pins for a run directory.
func InstanceOf(run string) string { return filepath.Base(run) }

// HasLogin reports whether the default root process has a login in the kernel.
func HasLogin(id uint64) bool {
	marks, err := procmark.Open(Instance)
	if err != nil {
		return false
	}
	defer marks.Close()

	_, found, _ := marks.Login(id) // false after an error
	return found
}

// Root configures the root process.
type Root struct {
	Kernel   reaper.Kernel
	Run      string
	Allow    []string // the connector's upstreams
	UID, GID uint32   // the connector's user
	Log      *slog.Logger
}

// Serve answers the connector until ctx is done. It calls ready as soon as the socket exists.
func (r Root) Serve(ctx context.Context, ready func()) error {
	if err := os.MkdirAll(r.Run, 0o755); err != nil {
		return err
	}
	l, err := rundir.ListenForChild("unix", reaper.SocketPath(r.Run), r.UID, r.GID)
	if err != nil {
		return err
	}

	services := map[string]reaper.Service{}
	for _, upstream := range r.Allow {
		for _, spareShared := range []bool{false, true} {
			services[serviceOf(upstream, spareShared)] = reaper.Service{Upstream: upstream, SpareShared: spareShared}
		}
	}
	keeper := reaper.NewKeeper(r.Kernel, bpf.Now, r.Log)
	keeper.Use(services)

	isConnector := func(conn *net.UnixConn) bool {
		peer := rundir.PeerOf(conn)
		return peer != nil && peer.Uid == r.UID
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	serving.Go(func() { keeper.Serve(ctx, l, isConnector) })

	ready()
	return keeper.Run(ctx)
}

// serviceOf returns the Keeper's name for an upstream, which can be longer than a name may be.
func serviceOf(upstream string, spareShared bool) string {
	return fmt.Sprintf("%.8x spare_shared=%t", sha256.Sum256([]byte(strings.ToLower(upstream))), spareShared)
}
