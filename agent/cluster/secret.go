// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/cluster/standing"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Nodes with one secret form a cluster without an operator. Each derives the root from the secret, so each is an
// authority, and none is the first. Two rules replace the operator:
//
//  1. A node with a new key serves when it has caught up with a member that is current, or else with Config.Size nodes,
//     itself included. That is all of them, so no other cluster with this secret serves.
//  2. A node that has caught up removes a member with its own name that does not run. The platform starts a name only
//     once at a time. Before that, the member may be the last witness of an order, so only an operator may remove it.

const replaceInterval = time.Second

var errHasSecret = &api.Error{Code: api.CodeForbidden,
	Message: "this node uses cluster.secret_file to form its cluster",
	Hint:    "for a new root, restart all nodes with a new secret; to start with fewer nodes, lower cluster.size"}

// joinBySecret gives this node a key in the cluster of the secret, unless it has one of its own.
func (e Enrolment) joinBySecret(copied bool) error {
	members, err := readPeers(e.Dir)
	if err != nil {
		return err
	}

	return e.Identity.JoinBySecret(leftBehind(members), e.Secret, copied, func() error {
		e.Log.Info("joining with the cluster secret and a new key", "moved", copied)
		if err := standing.StartAfresh(e.Dir); err != nil {
			return err
		}
		return os.RemoveAll(filepath.Join(e.Dir, peersFile)) // the seeds lead to the others
	})
}

// forming returns an error while rule 1 keeps this node from serving.
func (n *Node) forming() error {
	if !n.standing.IsForming() {
		return nil
	}
	return &api.Error{Code: api.CodeUnavailable, Message: errWaiting.Message,
		Hint: fmt.Sprintf("it needs either a node that's already serving or all %d nodes in cluster.size; "+
			"check that they're running, have the same secret, and can reach cluster.seeds over UDP; "+
			"remove any nodes that are lost", n.cfg.Size)}
}

// replaceNamesakes applies rule 2 until ctx is done. It ends the process of a node that was removed while it was off.
func (n *Node) replaceNamesakes(ctx context.Context) error {
	// A namesake that has answered runs beside this node. If it falls silent, it may still serve.
	answered := map[roster.ID]bool{}
	for ; n.cfg.Size > 0 && ctx.Err() == nil; wait.For(ctx, replaceInterval) {
		if !n.standing.IsCaughtUp() {
			if err := n.Removal(); err != nil {
				return fmt.Errorf("restarting with a new key: %w", err)
			}
			continue
		}
		for _, m := range n.members.Named(n.cfg.Name) {
			if m.ID == n.self() {
				continue
			}
			switch {
			case m.State == roster.Stopped || m.State == roster.Down && !answered[m.ID]:
				n.replace(ctx, m.ID)
				delete(answered, m.ID)
			case !answered[m.ID] && n.answers(ctx, m.ID):
				answered[m.ID] = true
			}
		}
	}
	return nil
}

func (n *Node) answers(ctx context.Context, id roster.ID) bool {
	_, err := askStatus.AskOne(ctx, n.fanout, id, fanout.Nothing{})
	return err == nil
}

// replace removes a namesake, unless it runs, or this node is the one that is gone or cut off.
func (n *Node) replace(ctx context.Context, id roster.ID) {
	if n.Removal() != nil || n.standing.IsStopping() || n.withdrawn.Load() || len(n.Reachable()) == 0 {
		return
	}
	if n.answers(ctx, id) || ctx.Err() != nil {
		return
	}
	if err := storeError(n.expel(ctx, 0, id)); err != nil {
		n.retryLog.Error(n.cfg.Log, "the earlier node with this name was not removed", "id", id, "error", err)
		return
	}
	n.cfg.Log.Warn("the earlier node with this name was removed", "id", id)
	n.cfg.Recorder.ClusterChanged(api.Caller{},
		fmt.Sprintf("node %s (%s) was removed because this node replaces it", n.cfg.Name, id.Short()))
}
