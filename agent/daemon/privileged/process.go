// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/bpf"
)

// process holds what the privileged process has opened.
type process struct {
	fixed
	options    Options
	socket     *rundir.ControlSocket
	claim      *os.File // the lock of the run directory
	trail      *trail.Service
	records    recordsPair // of the current proxy process
	loader     *settingsLoader
	supervisor *enforcer.Supervisor

	checked *checkResult // of the last upgrade that has begun
}

// fixed has what stays the same from the start of the agent to its end, through reloads and upgrades.
type fixed struct {
	Name, State, Run, User, Socket, Enforcement, AuditDir string

	UID, GID uint32
	Program  string // the path from which the agent was started
	Join     string
}

// config returns a configuration for settings.KeepFixed.
func (f *fixed) config() *config.Config {
	return &config.Config{Name: f.Name, State: f.State, Run: f.Run, User: f.User, ControlSocket: f.Socket,
		Enforcement: f.Enforcement, Audit: config.Audit{Dir: f.AuditDir}}
}

// ownLimits has the other settings that the privileged process uses itself.
type ownLimits struct {
	AuditKeep    time.Duration
	AuditSize    int64 // bytes
	DrainTimeout time.Duration
}

func ownLimitsOf(c *config.Config) ownLimits {
	return ownLimits{c.Audit.Keep, int64(c.Audit.MaxSize) << 20, c.Limits.DrainTimeout}
}

// recordsPair is a trail.Pair.
type recordsPair struct{ server, client *os.File }

// start opens everything for a new agent.
func start(ctx context.Context, o Options) (_ *process, err error) {
	unmarkAgent(o.Log)
	c, uid, gid, err := prepare(o)
	if err != nil {
		return nil, err
	}
	if err := awaitAddresses(ctx, c, o.Log); err != nil {
		return nil, err
	}
	e := &process{options: o, fixed: fixed{c.Name, c.State, c.Run, c.User, c.ControlSocket, c.Enforcement, c.Audit.Dir,
		uid, gid, programPath(), o.Join}}
	defer func() {
		if err != nil {
			e.close()
		}
	}()
	if e.socket, err = rundir.ListenControl(c.ControlSocket); err != nil {
		return nil, err
	}
	if err = e.claimRunDir(); err != nil {
		return nil, err
	}
	e.makeSlotDir()
	if e.records.server, e.records.client, err = trail.Pair(); err != nil {
		return nil, err
	}
	if err = e.openTrail(ownLimitsOf(c)); err != nil {
		return nil, err
	}
	e.loader.starting.Store(true)
	e.supervisor, err = enforcer.New(e.enforcerConfig(ownLimitsOf(c)))
	return e, err
}

// errStoppedWaiting means that the agent was stopped before it had started anything.
var errStoppedWaiting = errors.New("stopped while waiting for addresses")

// awaitAddresses waits for addresses that appear late at boot. After a few quick failures, systemd would give up.
func awaitAddresses(ctx context.Context, c *config.Config, log *slog.Logger) error {
	missing := c.AwaitAddresses(ctx, func(missing []netip.Addr) {
		log.Warn("waiting for this host to get the configured addresses", "addresses", missing,
			"limit", config.AddressWait.String())
	})

	switch {
	case len(missing) == 0:
		return nil
	case ctx.Err() != nil:
		return errStoppedWaiting
	}
	return fmt.Errorf("after %.0f seconds, this host still doesn't have the configured addresses %v; see: ip address",
		config.AddressWait.Seconds(), missing)
}

// claimRunDir locks the run directory for this process, and writes there what other commands need to know about the agent.
func (e *process) claimRunDir() error {
	path, err := filepath.Abs(e.options.ConfigPath)
	if err != nil {
		return err
	}
	info := rundir.Info{Instance: instance(e.config()), Config: path, State: e.State, PID: os.Getpid(), Socket: e.Socket,
		Audit: e.AuditDir}
	if e.options.CheckArgs != nil {
		info.Program = e.Program
	}
	e.claim, err = rundir.Claim(e.Run, info)
	return err
}

func (e *process) makeSlotDir() {
	if err := rundir.MakeSlotDir(e.Run, e.UID, e.GID); err != nil {
		e.options.Log.Warn("recording open database connections in the state directory instead", "error", err)
	}
}

// openTrail begins to write the records of the proxy process, and of the signer.
func (e *process) openTrail(l ownLimits) error {
	writer, err := trail.Open(trail.Config{Dir: e.AuditDir, GID: int(e.GID), Keep: l.AuditKeep, MaxSize: l.AuditSize})
	if err != nil {
		return explainReadOnlyTrail(err)
	}
	e.loader = &settingsLoader{options: e.options, initial: e.config(), trail: writer}
	e.loader.options.Join = e.Join
	e.loader.tracking = &processTracking{fixed: &e.fixed, log: e.options.Log}
	e.trail = trail.NewService(writer, e.options.Log)
	e.loader.keys = &authorities{signingServer: signer.NewServer(signer.ServerConfig{
		RunDir: e.Run, UID: e.UID, GID: e.GID, Node: e.Name, Record: e.trail.AddSignature})}
	return e.trail.Add(e.records.server)
}

func (e *process) enforcerConfig(l ownLimits) enforcer.Config {
	watch := &renewalWatch{log: e.options.Log, now: time.Now}
	c := enforcer.Config{
		BPF:  bpf.Config{Instance: instance(e.config())},
		Args: e.options.ProxyArgs, UID: e.UID, GID: e.GID,
		Load: e.loader.load, OnReload: e.loader.recordReload,
		Refresh: func(inUse *enforcer.Settings) []byte {
			e.loader.keys.follow(inUse)
			e.loader.tracking.follow(inUse)
			return watch.refresh(inUse)
		},
		Control: e.socket.Listener, Records: e.records.client,
		DrainTimeout: l.DrainTimeout + drainMargin, // the settings lack it if an older program has passed them on
		Userspace:    e.Enforcement == config.EnforceUserspace,
		Log:          e.options.Log,
	}
	if e.options.CheckArgs != nil {
		c.Upgrades = &enforcer.Upgrades{Check: e.checkProgram, Records: e.newRecords, Failed: e.recordUpgrade}
	}
	return c
}

// newRecords is enforcer.Upgrades.Records.
func (e *process) newRecords() (_ *os.File, done func(keep bool), err error) {
	var next recordsPair
	if next.server, next.client, err = trail.Pair(); err != nil {
		return nil, nil, err
	}
	if err := e.trail.Add(next.server); err != nil {
		return nil, nil, errors.Join(err, next.close())
	}
	return next.client, func(keep bool) {
		if keep {
			e.records, next = next, e.records
		}
		e.trail.Remove(next.server)
		_ = next.close() // all that has arrived is written
	}, nil
}

func (r recordsPair) close() error { return errors.Join(r.server.Close(), r.client.Close()) }

// close closes what is open, when the agent ends.
func (e *process) close() {
	if e.trail != nil {
		e.loader.keys.Close()
		e.loader.tracking.close()
		if err := e.trail.Close(); err != nil {
			e.options.Log.Error("audit log", "error", err)
		}
	}
	_ = e.records.close() // nobody reads it
	if e.claim != nil {
		rundir.Remove(e.Run)
		_ = e.claim.Close() // releases the lock
	}
	if e.socket != nil {
		_ = e.socket.Close() // the next agent replaces it
	}
}
