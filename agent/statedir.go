// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/agent/terminator"
)

// This file has what the agent knows about where its state directory comes from: a backup, another host, another user.

// markPath returns the path of store.Config.Mark. It is beside the state directory, so a backup of that does not have it.
func markPath(state string) string { return filepath.Clean(state) + ".mark" }

// prepareMark makes the mark, and gives it to the proxy's user, who cannot make files there. It needs root. Without a mark
// the agent works, but does not notice a restored backup.
func prepareMark(state string, uid, gid uint32, log *slog.Logger) {
	if err := giveFile(markPath(state), uid, gid); err != nil {
		log.Warn("a restored backup of the state directory will not be noticed: see docs/guides/backup.md", "error", err)
	}
}

// giveFile makes a file if necessary, and gives it to a user. It follows no link, because that user may have made one.
func giveFile(path string, uid, gid uint32) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return err
	}
	defer f.Close() // nothing is written
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Sys().(*syscall.Stat_t).Nlink > 1 {
		return fmt.Errorf("%s is not a plain file: remove it", path)
	}
	return f.Chown(int(uid), int(gid))
}

// openMark opens the mark. The sandbox would not allow that later.
func (p *proxyProcess) openMark() error {
	p.mark, _ = os.OpenFile(markPath(p.initial.State), os.O_RDWR|syscall.O_NOFOLLOW, 0) // prepareMark has warned
	return nil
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
	const what = "the state directory is from a backup, or its session file was removed: " +
		"its sessions are deleted, and later locks are missing"
	p.log.Warn(what, "state", p.initial.State, "hint", "see docs/guides/backup.md")
	p.audit.ConfigurationChanged(api.Caller{Name: "restore"}, what)
	var err error
	if p.cluster == nil { // nobody has the lost kills, so this counts as a kill of everybody
		end := session.End{Reason: session.ReasonKilled, By: "restore", At: p.clock.Wall()}
		_, _, err = p.table.Raise(session.Cutoff{Before: session.OriginTime(p.clock.Boot()), End: end})
	} else {
		err = cluster.NoteBehind(filepath.Join(p.initial.State, clusterDir))
	}
	if err != nil {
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

// readHost returns what tells this host from one with a copy of its disk. Only root can read the ID of the hardware.
func readHost() cluster.Host {
	return cluster.Host{Hardware: hashOfFile("/sys/class/dmi/id/product_uuid"), System: hashOfFile("/etc/machine-id")}
}

// hashOfFile returns a hash of an ID in a file, which is confidential, or "" if the host has none.
func hashOfFile(path string) string {
	id, err := os.ReadFile(path)
	text := strings.TrimSpace(string(id))
	if err != nil || text == "" {
		return ""
	}
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte("curfew host "+text)))
}
