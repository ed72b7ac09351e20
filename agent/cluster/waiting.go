// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/cluster/standing"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// A node without cluster state never founds a cluster unasked. It may be a rebuilt host, and in a cluster of its own it
// would admit locked users, while its kills would succeed and reach nobody. It has a root for its main port's
// certificate, so that it can answer health checks, but it serves nobody until it joins or an administrator runs
// "curfew cluster init".

// waitingFile in Config.Dir has the ID of the node that waits. A join gives the node another one.
const waitingFile = "waiting"

// ExpectJoin makes this node wait to join, unless it has run in a cluster before. Call it before Enrol.
func ExpectJoin(identity *pki.Identity, dir string) error {
	_, err := os.Stat(filepath.Join(dir, homeFile))
	knowsOthers, _ := WasMember(dir) // Join reports a damaged list

	// Moving a node deletes its home file, which leaves the only node of a cluster with just its own record.
	ran := err == nil || knowsOthers || standing.HasRecords(dir)
	if identity.Cluster() != "" && ran {
		return nil
	}
	return atomicfile.Write(filepath.Join(dir, waitingFile), []byte(identity.ID()))
}

func (n *Node) readWaiting() error {
	id, err := os.ReadFile(filepath.Join(n.cfg.Dir, waitingFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	n.waiting.Store(roster.ID(id) == n.self())
	if n.waiting.Load() {
		n.cfg.Log.Warn(errWaiting.Message, "hint", errWaiting.Hint)
	}
	return err
}

var errWaiting = &api.Error{Code: api.CodeUnavailable,
	Message: "this node is waiting to join a cluster and isn't serving anyone",
	Hint: "restart it with a token from `curfew cluster token`" + phrase.On +
		"an authority node; only if no cluster exists yet, and never on a rebuilt host, run: curfew cluster init"}

// Waiting returns an error while this node waits to join. A nil Node never does.
func (n *Node) Waiting() error {
	if n == nil {
		return nil
	}
	if n.waiting.Load() {
		return errWaiting
	}
	return n.forming()
}

// stopWaiting makes this node the first of a cluster.
func (n *Node) stopWaiting() error {
	err := atomicfile.Write(filepath.Join(n.cfg.Dir, waitingFile), nil)
	n.waiting.Store(err != nil)
	return err
}

// waitingTrust shows other nodes no certificate while this one waits. They would take its root for a second cluster.
type waitingTrust struct {
	*pki.Identity
	waiting *atomic.Bool
}

func (t waitingTrust) Certificate() (*tls.Certificate, error) {
	if t.waiting.Load() {
		return nil, errWaiting
	}
	return t.Identity.Certificate()
}
