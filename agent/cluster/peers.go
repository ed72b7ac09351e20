// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// peersFile has the other members, so that this node finds them after a restart.
const peersFile = "members.json"

// WasMember reports whether the cluster directory of a node lists other members.
func WasMember(dir string) (bool, error) {
	stored, err := readPeers(dir)
	return len(stored) > 0, err
}

func readPeers(dir string) (stored []roster.Entry, err error) {
	path := filepath.Join(dir, peersFile)
	body, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(body, &stored); err != nil {
		return nil, fmt.Errorf("%s: %w; if the cluster's other nodes are listed as seeds, you can delete the file", path, err)
	}
	return stored, nil
}

// remembered returns the members in the file: those that were stopped, and all others.
func (n *Node) remembered() (others, stopped []mesh.Peer, err error) {
	stored, err := readPeers(n.cfg.Dir)
	if err != nil {
		return nil, nil, err
	}
	for _, p := range stored {
		list := &others
		if p.Stopped {
			list = &stopped
		}
		*list = append(*list, mesh.Peer{Name: string(p.ID), Addr: p.Addr})
		n.members.SetName(p.ID, p.Name)
	}
	return others, stopped, nil
}

// remember is gossip.Config.Remember.
func (n *Node) remember([]mesh.Peer) {
	n.members.LearnNames()
	others := roster.Entries(n.members.Others())
	if err := writePeers(n.cfg.Dir, others); err != nil {
		n.retryLog.Error(n.cfg.Log, "node list not stored: this node may not find the others after a restart",
			"error", err)
	}
}

func writePeers(dir string, list []roster.Entry) error {
	body, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, peersFile), body)
}
