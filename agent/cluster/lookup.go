// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"errors"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Find asks the other nodes for the session with a client key, and reports whether the table has it now. A nil Node finds nothing.
func (n *Node) Find(key session.Key) bool {
	if n != nil && n.rejoined != nil {
		<-n.rejoined
	}
	return n != nil && n.engine.Find(key)
}

var (
	errNotReady = errors.New("this node hasn't synced its sessions with enough other nodes yet")
	errNoLease  = errors.New("this node can't reach a majority of its cluster, so kills and locks may have skipped it")
)

// admission returns an error while this node may not know of all kills, so that no session must count here. It is the
// one check for connections, sign-ins and administrators.
func (n *Node) admission() (reason session.Reason, hint string, err error) {
	if err, ok := errors.AsType[*api.Error](n.Waiting()); ok {
		return session.ReasonNotReady, err.Hint, err
	}
	if err := n.duplicate(); err != nil {
		return session.ReasonRemoved, n.duplicateHint(), err
	}
	if err := n.refusesAll(); err != nil {
		return session.ReasonRemoved, "sign in on another node; to let this one rejoin, " + n.rejoinHint(), err
	}
	if n.standing.IsStopping() {
		return session.ReasonNotReady, "sign in on another node", errors.New("this node is stopping")
	}
	if !n.engine.Ready() {
		return session.ReasonNotReady, "sign in on another node, or wait; see: curfew nodes", errNotReady
	}
	if n.standing.LeaseOver(1) {
		return session.ReasonNoMajority,
			"start the other nodes, or remove the ones that are lost; see: curfew nodes", errNoLease
	}
	return "", "", nil
}

// Ready returns an error while this node must not create sessions or obey administrators: after a start, and after its
// removal from the cluster. A nil Node is always ready.
func (n *Node) Ready() error {
	if n == nil {
		return nil
	}
	if _, hint, err := n.admission(); err != nil {
		return &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Hint: hint}
	}
	return nil
}

// Admit returns an error if this node must not accept connections to a service. A nil Node accepts all.
func (n *Node) Admit(service string) error {
	if n == nil {
		return nil
	}
	if reason, _, err := n.admission(); err != nil {
		return session.Refuse(reason, err)
	}
	return n.strict.admit(service)
}
