// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/configaudit"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/memory"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/host/sandbox"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// RunProxy is the unprivileged process. The privileged process must have started it. It serves until that one says drain, or ctx is
// done.
func RunProxy(ctx context.Context, version string, log *slog.Logger) error {
	env := &environment{version: version, log: log, started: time.Now()}
	p := &proxyProcess{environment: env, tasks: newTasks(ctx, log), certs: certificates{environment: env}}
	defer p.close()
	defer p.tasks.stop()
	memory.Tune()
	err := p.take([]step{
		{"harden process", sandbox.Harden},
		{"take over from the privileged process", p.inherit},
		{"open the mark", p.openMark},
		{"watch the state directory", p.watchState},
		{"enter the sandbox", p.enterSandbox},
		{"meet the old process", p.meetPredecessor},
		{"open the state directory", func() error { return stateFormat.Claim(p.initial.State) }},
		{"set up certificates", func() error { return p.certs.openNode(ctx, p.old != nil || p.replacement) }},
		{"open sessions", p.openSessions},
		{"report a restore", p.reportRestore},
		{"note a join", p.certs.noteJoin},
		{"set up policy", p.setUpPolicy},
		{"set up sign-in", p.setUpSignIn},
		{"set up revocation", p.setUpRevocation},
		{"set up handovers", p.setUpHandover},
		{"set up health", p.setUpHealth},
		{"set up control", p.setUpControl},
	})
	if err == nil {
		err = p.take(p.lastSteps(ctx))
	}
	if err != nil {
		if p.old != nil && p.enforcer != nil {
			_ = p.enforcer.GiveUp(err) // the privileged process also notices the exit
		}
		return err
	}
	return p.run()
}

// lastSteps returns the steps that need the state directory or the network. In an upgrade, all that the configuration
// can make fail comes before the commit.
func (p *proxyProcess) lastSteps(ctx context.Context) []step {
	if p.old == nil {
		return []step{
			{"join the cluster", func() error { return p.joinCluster(ctx) }}, // a local kill can make a cutoff for it
			{"set up revocation", p.loadOrders},
			{"open listeners", p.setUpProxy},
			{"load the connectors", p.loadConnectors},
			{"reach the providers", p.reachProviders},
		}
	}
	return []step{
		{"open listeners", p.setUpProxy},
		{"reach the providers", p.reachProviders},
		{"wait for the commit", p.awaitCommit},
		{"open the state directory", p.resumeState},
		{"load the connectors", p.loadConnectors},
		{"take over the connections", p.takeOver},
	}
}

// step is a step in the start of the process.
type step struct {
	name string
	do   func() error
}

func (p *proxyProcess) take(steps []step) error {
	for _, step := range steps {
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.name, p.explainOwner(err))
		}
	}
	return nil
}

// inherit takes over what the privileged process hands to this one.
func (p *proxyProcess) inherit() error {
	in, err := enforcer.Inherit()
	if err != nil {
		return err
	}
	p.controlSocket = in.Control
	p.replacement = in.Replacement
	if in.Link != nil {
		p.old = &predecessor{link: in.Link}
	}
	if p.trail, err = trail.NewClient(in.Records); err != nil {
		return err
	}
	defer in.Settings.Close() // read only
	if p.enforcer, err = enforcer.NewClient(in.Pair); err != nil {
		return err
	}
	if p.initial, err = readRuntimeConfig(in.Settings); err != nil {
		return err
	}
	p.initial.Join = cmp.Or(p.initial.Join, p.initial.firstWord(p.initial.Cluster.TokenFile))
	p.config.Store(p.initial)
	if offset := os.Getenv(settings.WallOffsetEnv); offset != "" {
		if p.clock.WallOffset, err = time.ParseDuration(offset); err != nil {
			return fmt.Errorf("%s: %w", settings.WallOffsetEnv, err)
		}
		p.log.Warn("the wall clock is set wrong, for a test", "offset", p.clock.WallOffset)
	}
	p.signer = signer.NewClient(p.initial.Run, p.clock)
	if p.initial.Enforcement == config.EnforceUserspace {
		return nil
	}
	if p.kernel, err = bpf.NewTagger(); err != nil {
		return err
	}
	p.testNumber = session.FirstNumber(p.clock.Boot())
	return p.kernel.SelfTest(p.testNumber) // without a gate the proxy must not serve
}

func (p *proxyProcess) enterSandbox() error {
	paths := sandboxPaths(p.initial.Config)
	if int(p.initial.Owner) == os.Geteuid() {
		return sandbox.EnterSharingUser(paths)
	}
	return sandbox.EnterWith(paths)
}

// sandboxPaths returns the paths of c that the proxy process opens. The privileged process reads the others for it.
func sandboxPaths(c *config.Config) sandbox.Paths {
	paths := sandbox.Paths{Writable: c.State, Scratch: rundir.SlotDir(c.Run), Readable: c.Audit.Dir, Sockets: c.Run}
	if u, err := url.Parse(c.Audit.Syslog); err == nil && u.Scheme == "unix" {
		paths.Socket = u.Path
	}
	return paths
}

// stateFormat covers the journal of ends, and the notes of kill --local. The session file and the cluster's directory
// have versions of their own.
var stateFormat = atomicfile.Format{Name: "state", Version: 1}

// This file has what the agent knows about where its state directory comes from: a backup, another host, another user.

// openMark opens the mark. The sandbox would not allow that later.
func (p *proxyProcess) openMark() error {
	p.mark, _ = os.OpenFile(settings.MarkPath(p.initial.State), os.O_RDWR|syscall.O_NOFOLLOW, 0) // prepareMark has warned
	return nil
}

// isMountPoint reports whether a directory is a mount of its own, like a container's volume. The files beside such a
// directory disappear with the container.
func isMountPoint(dir string) bool {
	var own, parent unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, dir, 0, 0, &own) != nil {
		return false
	}
	if own.Attributes_mask&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		return own.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
	}

	// Before Linux 5.8, only a mount of another file system can be recognized.
	if unix.Statx(unix.AT_FDCWD, dir+"/..", 0, 0, &parent) != nil {
		return false
	}
	return own.Dev_major != parent.Dev_major || own.Dev_minor != parent.Dev_minor
}

// watchState lets the terminator wait for the notes of "curfew kill --local". After an error it polls for them.
func (p *proxyProcess) watchState() (err error) {
	if p.stateEvents, err = terminator.WatchState(p.initial.State); err != nil {
		p.log.Info("the state directory is polled for local kills", "error", err)
	}
	return nil
}

// reportRestore tells operators and the cluster if the store has deleted the sessions of a backup.
func (p *proxyProcess) reportRestore() error {
	if !p.store.Restored() {
		return nil
	}
	const what = "the state directory is from a backup, or its session file or its mark was removed: " +
		"its sessions are deleted, and later locks are missing"
	p.log.Warn(what, "state", p.initial.State, "hint", "see docs/guides/backup.md")
	p.audit.ConfigurationChanged(api.Caller{Name: "restore"}, what)
	var err error
	if p.cluster == nil { // nobody has the lost kills, so this counts as a kill of everybody
		end := session.End{Reason: session.ReasonKilled, By: session.ByRestore, At: p.clock.Wall()}
		_, _, err = p.table.Raise(session.Cutoff{Before: session.OriginTime(p.clock.Boot()), End: end})
	} else { // the other nodes may be lost, or restored too
		err = errors.Join(p.table.RequireAuthentication(), cluster.NoteBehind(filepath.Join(p.initial.State, clusterDir)))
	}
	if err := errors.Join(err, configaudit.Forget(p.initial.State)); err != nil {
		return err
	}
	return p.store.FinishRestore()
}

// explainOwner returns an error that says what to do if err is about a file in the state directory that the proxy's user
// may not open. That is usual after a restore. It returns other errors as they are.
func (p *proxyProcess) explainOwner(err error) error {
	denied, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(denied, fs.ErrPermission) || p.initial == nil {
		return err
	}
	state := filepath.Clean(p.initial.State)
	if !strings.HasPrefix(denied.Path, state+"/") {
		return err
	}
	return &api.Error{Code: api.CodeForbidden, Cause: err,
		Message: fmt.Sprintf("%v: the files in the state directory must belong to the user %s", denied, p.initial.User),
		Hint:    fmt.Sprintf("run: chown -R %d:%d %s/", os.Geteuid(), os.Getegid(), shellQuote(state))}
}

func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// close closes the parts that were opened, in reverse order.
func (p *proxyProcess) close() {
	if p.proxy != nil {
		p.proxy.Close()
	}
	if p.cluster != nil && !p.released {
		if err := p.cluster.Close(); err != nil {
			p.log.Error("cluster not closed", "error", err)
		}
	}
	if p.alarm != nil {
		_ = p.alarm.Close() // read only
	}
	if p.store != nil && !p.released {
		if err := p.store.Close(); err != nil {
			p.log.Error("session file not closed", "error", err)
		}
	}
	if p.mark != nil {
		_ = p.mark.Close() // each write was synchronised
	}
	if p.stateEvents != nil {
		_ = p.stateEvents.Close() // read only
	}
	if p.kernel != nil {
		_ = p.kernel.Close() // the gate stays
	}
	if p.enforcer != nil {
		_ = p.enforcer.Close()
	}
}
