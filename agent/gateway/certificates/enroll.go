// SPDX-License-Identifier: Apache-2.0

//go:build linux

package certificates

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// seenTokenFile has the hash of the token that cluster.token_file had at the last start.
const seenTokenFile = "seen-token"

// enrol joins a cluster if the node has a secret, or a token that it needs. Dir is the cluster's directory.
func (c *Manager) enrol(ctx context.Context, dir string) error {
	k := c.initial.Cluster
	if !k.Enabled() {
		return c.checkNoMember(dir)
	}
	if k.SecretFile != "" {
		return cluster.Enrol(ctx, cluster.Enrolment{Identity: c.Node, Dir: dir, Advertise: k.Advertise,
			Host: c.initial.Host, Secret: c.initial.FirstWord(k.SecretFile), Log: c.log})
	}
	if err := cluster.ExpectJoin(c.Node, dir); err != nil {
		return err
	}

	// The file stays in place, so its token counts only once. Otherwise it would undo a later join or reset.
	fromFile, mark := c.initial.FirstWord(k.TokenFile), filepath.Join(dir, seenTokenFile)
	hash := fmt.Appendf(nil, "%x\n", sha256.Sum256([]byte(fromFile)))
	seen, _ := os.ReadFile(mark)
	token := c.initial.Join
	used := token == fromFile && bytes.Equal(seen, hash) && c.Node.Cluster() != ""
	err := cluster.Enrol(ctx, cluster.Enrolment{Identity: c.Node, Dir: dir, Advertise: k.Advertise,
		Host: c.initial.Host, Token: token, TokenUsed: used, Log: c.log})
	if err != nil || used || token == "" || fromFile == "" {
		return err
	}
	if err := atomicfile.Write(mark, hash); err != nil { // the agent must start on a full disk
		c.log.Warn("couldn't record the use of cluster.token_file: delete that key from the configuration", "error", err)
	}
	return nil
}

// NoteJoin must follow the handling of a restore: whatever the state directory has lost, a new key has promised none of it.
func (c *Manager) NoteJoin() error {
	if !c.newKey {
		return nil
	}
	return cluster.NoteJoined(c.initial.ClusterDir())
}

// checkNoMember keeps a member without the section cluster from serving beyond the reach of kills.
func (c *Manager) checkNoMember(dir string) error {
	knowsOthers, err := cluster.WasMember(dir)
	if err != nil {
		return err
	}
	joined := c.Node.Cluster() != "" && !c.Node.Status().Authority
	if !knowsOthers && !joined {
		return nil
	}
	return &api.Error{Code: api.CodeForbidden,
		Message: "this node belongs to a cluster, but its configuration has no cluster section, so kills wouldn't reach it",
		Hint: "restore the section; to leave permanently and drop the cluster's sessions, run `curfew cluster remove " +
			shell.Args(c.initial.Name) + "` on an authority node, then run this here: rm -r " + shell.Quote(dir)}
}

// IsOfLostCluster reports whether a stored session is from a cluster whose directory was deleted here. Kills in that
// cluster no longer reach this node.
func (c *Manager) IsOfLostCluster(s *session.Session) bool {
	return c.newRoot && s.Ended == nil && pki.IsID(s.Origin.Node)
}
