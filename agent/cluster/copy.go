// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/cluster/standing"
	"github.com/curfew-proxy/curfew/internal/trust/keyhome"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// A node is its key. If two hosts have the same key, one acknowledges a kill while the other goes on serving. There are
// two defences. A node notes where its key is, and does not start with a copy. And if two processes with one key do run,
// the other nodes refuse the one that they met later: see mesh.Observer.Duplicate.

// homeFile, in Config.Dir, says where the key belongs.
const homeFile = keyhome.File

// Enrolment is what Enrol needs.
type Enrolment struct {
	Identity       *pki.Identity
	Dir, Advertise string // as in Config
	Host           keyhome.Host
	Token          string // may be empty
	Log            *slog.Logger
	// TokenUsed means that only a copy of this node may still join with Token.
	TokenUsed bool
	// Secret, if not empty, takes the place of Token. Config.Size must then be set.
	Secret string
}

// Enrol makes sure that the key of this node is its own, and joins a cluster by the token if necessary. A copy of another
// node joins with a new key, or gets an error. Call Enrol before NewTimebase, because the ID of the node can change.
func Enrol(ctx context.Context, e Enrolment) error {
	info, err := os.Stat(e.Dir)
	if err != nil {
		return err
	}
	now := keyhome.Home{Host: e.Host, Inode: info.Sys().(*syscall.Stat_t).Ino, Address: e.Advertise}
	path := filepath.Join(e.Dir, homeFile)
	was, err := keyhome.Read(path)
	if err != nil {
		return err
	}
	why := was.WhyCopy(now)
	copied := why != "" && e.Identity.Cluster() != ""
	if e.Secret != "" {
		err = e.joinBySecret(copied)
	} else if copied {
		err = e.replaceCopiedKey(ctx, why, path)
	} else if e.Token != "" && !e.TokenUsed {
		err = JoinByToken(ctx, e.Identity, e.Dir, e.Token, e.Log)
	}
	if err != nil || was == now {
		return err
	}
	if err := now.Write(path); err != nil { // the agent must start on a full disk
		e.Log.Warn("this node's host was not recorded, so a copy of the node could start", "error", err)
	}
	return nil
}

// replaceCopiedKey joins with a new key. The error says what an operator can do.
func (e Enrolment) replaceCopiedKey(ctx context.Context, why, homePath string) error {
	refusal := &api.Error{Code: api.CodeForbidden,
		Message: fmt.Sprintf("the key of node %s was copied %s, and two nodes must not share a key",
			roster.ID(e.Identity.ID()).Short(), why),
		Hint: "to add this host as a separate node, run `curfew cluster token`" + phrase.On + "an authority node " +
			"and start this agent with --join TOKEN; if the node moved here and will never run on its old host " +
			"again, run: rm " + homePath}
	if e.Token == "" {
		return refusal
	}
	token, err := parseToken(e.Token)
	if err == nil {
		err = join(ctx, e.Identity.JoinAsCopy, token, e.Dir)
	}
	if errors.Is(err, pki.ErrNameTaken) { // the token was good
		return err
	}
	if err != nil {
		refusal.Message, refusal.Cause = refusal.Message+"; "+err.Error(), err
		return refusal
	}
	e.Log.Warn("this node was a copy of another one, and joined with its own key", "id", e.Identity.ID())
	return nil
}

// NoteBehind notes in Config.Dir that this node may lack ends and locks whose commands have exited with 0, because it
// was restored from a backup. It then serves nobody before it has compared its sessions, also with start_alone.
func NoteBehind(dir string) error { return standing.NoteBehind(dir) }

// NoteJoined is NoteBehind for a node that Enrol has just given a new key. It has made no promise under that key, so it
// may grant leases before it has caught up.
func NoteJoined(dir string) error { return standing.NoteJoined(dir) }

// BecameReady is replication.Host.BecameReady.
func (n engineHost) BecameReady() {
	n.cfg.Log.Info("sessions compared with another node: serving")
	n.startStrictTimer(0)
	n.standing.ClearBehind()
	n.noteServing(true)
}

// Duplicate is mesh.Observer.Duplicate.
func (n meshObserver) Duplicate(by string) {
	if n.duplicate() != nil {
		return
	}
	n.duplicateBy.Store(&by)
	n.noteServing(false)
	n.cfg.Log.Error("another node has this node's key, so this node is not serving anyone",
		"by", n.members.NameOf(roster.ID(by)), "hint", n.duplicateHint())
	wait.Wake(n.refusing)
}

// duplicate returns an error if a member has refused this node because another one has the same key. That lasts until a
// restart, or until the member is removed: a stolen node could lie.
func (n *Node) duplicate() error {
	by := n.duplicateBy.Load()
	if by == nil || n.members.IsFormer(*by) {
		return nil
	}
	return fmt.Errorf("%s sees another running node with this node's key, so one is a copy of the other",
		n.members.NameOf(roster.ID(*by)))
}

func (n *Node) duplicateHint() string {
	return "on the copy, stop the agent, delete " + n.cfg.Dir +
		", and start it with --join and a new token; if this node is the original, restart it afterward"
}
