// SPDX-License-Identifier: Apache-2.0

//go:build linux

package certificates

import (
	"encoding/json"
	"os"
	"path/filepath"
	"syscall"

	"github.com/curfew-proxy/curfew/internal/trust/keyhome"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// Users type a node's name as a part of its services' names, and their local ports depend on those. So a node takes
// the host's name only once for each ID. The privileged process does not read the state, and so does not know of this.

// nameFile is in the state directory.
const nameFile = "name.json"

// nameNote is the content of nameFile.
type nameNote struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Home reveals the clone of a single agent. That of a member gets another ID.
	Home keyhome.Home `json:"home"`
}

// chooseName returns the name of this node, and stores it. Running means that this process takes the place of another
// one, while the agent goes on.
func (c *Manager) chooseName(running bool) string {
	path := filepath.Join(c.initial.State, nameFile)
	var was nameNote
	if data, err := os.ReadFile(path); err == nil {
		_ = json.Unmarshal(data, &was) // a damaged file counts as none
	}

	now := nameNote{ID: c.Node.ID(), Name: c.initial.Name,
		Home: keyhome.Home{Host: c.initial.Host, Address: c.initial.Name}}
	if info, err := os.Stat(c.initial.State); err == nil {
		now.Home.Inode = info.Sys().(*syscall.Stat_t).Ino
	}

	isClone := !c.initial.Cluster.Enabled() && was.Home.WhyCopy(now.Home) != ""
	keepsName := c.initial.ExplicitName == "" && !isClone
	own, err := c.Node.Certificate()
	switch {
	case was.ID == now.ID && was.Name != "" && (running || keepsName):
		now.Name = was.Name
	case was.ID == "" && err == nil && !running && keepsName: // earlier releases have the name only there
		now.Name = own.Leaf.Subject.CommonName
	}

	if now != was {
		data, _ := json.Marshal(now)                         // strings and numbers
		if err := atomicfile.Write(path, data); err != nil { // the agent must start on a full disk
			c.log.Warn("couldn't save this node's name", "error", err)
		}
	}
	return now.Name
}
