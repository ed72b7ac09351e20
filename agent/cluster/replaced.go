// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// A proxy process that has crashed or hung is replaced while its agent runs on. To the other members that is a short
// partition, because the disk has all that the node has acknowledged. So a node that has served goes on serving, like
// any other that is cut off. The models in test/oracles/models show what the new process must not take over:
//
//   - A node that was still catching up, or that has promised to, must catch up.
//   - The grants of a lease are lost.

// servingFile in Config.Dir exists if this node has been ready since its agent has started.
const servingFile = "serving"

// comparePatience is how long the new process waits for other members. They may have kills from the time of a hang.
const comparePatience = 4 * time.Second

// loadStanding finds out whether the process before this one has served.
func (n *Node) loadStanding() {
	_, err := os.Stat(filepath.Join(n.cfg.Dir, servingFile))
	mustCatchUp := n.standing.HasPromised() || n.standing.IsBehind()
	n.hasServed = n.cfg.Replacement && err == nil && !mustCatchUp

	n.noteServing(n.hasServed || n.engine.Ready())
}

// timeWithoutMajority returns how long earlier processes of this agent have served without a majority. It's only for a
// process that is ready without having compared its sessions.
func (n *Node) timeWithoutMajority() time.Duration {
	if n.hasServed && !n.inherited.Ready {
		return n.cfg.Partition.StrictAfter() // a crashed process cannot tell, so strict services get no new time
	}

	// The last node to stop is ready without the others, but they may have started and taken locks in the meantime.
	isUpgrade := n.rejoined != nil
	if !isUpgrade && n.IsStrictByDefault() && !n.cfg.StartAlone && n.Removal() == nil {
		return n.cfg.Partition.StrictAfter()
	}
	return n.inherited.NoMajority
}

// noteServing tells a later process whether it may serve without a comparison.
func (n *Node) noteServing(serving bool) {
	path := filepath.Join(n.cfg.Dir, servingFile)

	var err error
	if serving && n.duplicate() == nil {
		err = os.WriteFile(path, nil, 0o600) // it need not outlive the host
	} else {
		err = os.Remove(path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.cfg.Log.Error("the next proxy process will not know whether this node has served", "error", err)
	}
}

// keepStanding makes a node that has served ready again, if too few members answer.
func (n *Node) keepStanding(ctx context.Context) error {
	if !n.hasServed {
		return nil
	}
	wait.For(ctx, comparePatience)
	if ctx.Err() != nil || n.engine.Ready() {
		return nil
	}

	n.startStrictTimer(n.timeWithoutMajority())
	n.cfg.Log.Warn("too few nodes are reachable: continuing to serve with the previous proxy process's state")
	n.engine.ServeAlone()
	return nil
}
