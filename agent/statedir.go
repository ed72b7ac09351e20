// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/configaudit"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// This file has what the agent knows about where its state directory comes from: a backup, another host, another user.

// stateFormat covers the journal of ends, and the notes of kill --local. The session file and the cluster's directory
// have versions of their own.
var stateFormat = atomicfile.Format{Name: "state", Version: 1}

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
	const what = "the state directory was restored from a backup, or its session file or marker was removed: " +
		"its sessions were deleted, and later locks are missing"
	p.log.Warn(what, "state", p.initial.State, "hint", "see docs/guides/recovery.md")
	p.audit.ConfigurationChanged(api.Caller{Name: "restore"}, what)
	var err error
	if p.cluster == nil { // nobody has the lost kills, so this counts as a kill of everybody
		end := session.End{Reason: session.ReasonKilled, By: session.ByRestore, At: p.clock.Wall()}
		_, _, err = p.table.Raise(session.Cutoff{Before: session.OriginTime(p.clock.Boot()), End: end})
	} else { // the other nodes may be lost, or restored too
		err = errors.Join(p.table.RequireAuthentication(), cluster.NoteBehind(p.initial.ClusterDir()))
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
		Message: fmt.Sprintf("%v: the files in the state directory must belong to user %s", denied, p.initial.User),
		Hint:    fmt.Sprintf("run: chown -R %d:%d %s/", os.Geteuid(), os.Getegid(), shellQuote(state))}
}

func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
