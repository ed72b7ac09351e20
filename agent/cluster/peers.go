// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/curfew-proxy/curfew/agent/atomicfile"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/gossip/mesh"
)

// peersFile has the other members, so that this node finds them after a restart.
const peersFile = "members.json"

// peer is a member in the file.
type peer struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	Addr string `json:"addr"`
	// Stopped is set for a member that was stopped in order. It still has its sessions, so kills must name it.
	Stopped bool `json:"stopped,omitempty"`

	passed bool // an order need not wait for it
	lapsed bool // because of its lease, and not of a promise
}

// WasMember reports whether the cluster directory of a node lists other members.
func WasMember(dir string) (bool, error) {
	stored, err := readPeers(dir)
	return len(stored) > 0, err
}

func readPeers(dir string) (stored []peer, err error) {
	path := filepath.Join(dir, peersFile)
	body, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(body, &stored); err != nil {
		return nil, fmt.Errorf("%s: %w; if the cluster's other nodes are seeds, the file may be deleted", path, err)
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
		*list = append(*list, mesh.Peer{Name: p.ID, Addr: p.Addr})
		n.setName(p.ID, p.Name)
	}
	return others, stopped, nil
}

// remember is gossip.Config.Remember.
func (n *Node) remember([]mesh.Peer) {
	n.learnNames()
	others := slices.DeleteFunc(n.roster(), func(p peer) bool { return p.ID == n.self() })
	if err := writePeers(n.cfg.Dir, others); err != nil {
		n.cfg.Log.Error("members not stored: after a restart this node may not find them", "error", err)
	}
}

// roster returns all members in any state, this node included, by ID.
func (n *Node) roster() (list []peer) {
	for _, m := range n.members.Members() {
		list = append(list, peer{ID: m.Name, Name: n.nameOf(m.Name), Addr: m.Addr, Stopped: m.State == gossip.Left})
	}
	return list
}

func writePeers(dir string, list []peer) error {
	body, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, peersFile), body)
}
