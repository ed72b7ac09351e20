// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/gossip"
)

// Kinds of requests to another node, in the first byte.
const (
	askForward byte = 1 // answer an HTTP request about a sign-in
	askStatus  byte = 2 // return the status
	askSign    byte = 3 // renew certificates
	askPromote byte = 4 // become an authority
	askRemove  byte = 5 // store removals of other nodes
	askAudit   byte = 6 // return audit records
	askAppKey  byte = 7 // return the key for tokens to web applications
	askMembers byte = 8 // return the members, unless the asking node knows the same
	askSCIM    byte = 9 // answer a question about provisioned users and groups

	askConnections byte = 10 // return live connections
	askUnstored    byte = 11 // return why an order could not be stored
	askRecords     byte = 12 // take, compare and return records of members
	askGrant       byte = 13 // renew the lease of the asking node
	askConnector   byte = 14 // issue a certificate to a connector
	askDeposit     byte = 15 // hold secrets of stopped nodes
	askTickets     byte = 16 // return the tickets of the secrets that this node waits for
	askTakeSecret  byte = 17 // take back such a secret
	askOrder       byte = 18 // stop and report the statements of an order, or end one connection
	askStopped     byte = 19 // take the proof that an earlier ID of the asking node is retired
	askTopic       byte = 20 // answer a question of another package: see Topic
)

const (
	askTimeout   = 3 * time.Second
	auditTimeout = 10 * time.Second // a node may have to read its whole audit trail
)

// errUnknownRequest is the answer of all releases to a later kind of request. Its text must stay.
var errUnknownRequest = errors.New("request of an unknown kind")

func (n *Node) ask(ctx context.Context, id string, what byte, body []byte) ([]byte, error) {
	return n.engine.Ask(ctx, id, append([]byte{what}, body...))
}

// answer is replication.Config.Answer.
func (n *Node) answer(ctx context.Context, from string, request []byte) ([]byte, error) {
	if len(request) == 0 {
		return nil, errors.New("empty request")
	}
	body := request[1:]
	switch request[0] {
	case askForward:
		return n.serveForwarded(ctx, body)
	case askStatus:
		return json.Marshal(n.status())
	case askSign:
		return n.cfg.Identity.Sign(from, body)
	case askPromote:
		if err := n.cfg.Identity.TakeRootKey(body); err != nil {
			return nil, err
		}
		n.cfg.Log.Warn("this node is an authority now", "by", n.nameOf(from))
		n.Publish()
		return nil, n.members.Update()
	case askAudit:
		return n.cfg.Audit(ctx, body)
	case askAppKey:
		return n.cfg.AppKey()
	case askMembers:
		return n.answerMembers(body)
	case askRecords:
		return n.answerRecords(body)
	case askGrant:
		return nil, n.answerGrant(from, body)
	case askConnector:
		return n.signConnector(body)
	case askDeposit:
		return nil, n.takeDeposits(body)
	case askTickets:
		return n.answerTickets()
	case askTakeSecret:
		return nil, n.takeSecret(body)
	case askUnstored:
		return n.answerUnstored(body)
	case askStopped:
		return nil, n.answerStopped(ctx, from, body)
	case askTopic:
		return n.answerTopic(ctx, body)
	case askRemove:
		defer n.revoked() // also if anti-entropy has brought the removal a moment ago
		return nil, n.learnRemovals(body)
	case askSCIM:
		if n.cfg.SCIM != nil {
			return n.cfg.SCIM(body)
		}
	case askOrder:
		if n.cfg.Order != nil {
			return n.cfg.Order(ctx, body)
		}
	case askConnections:
		if n.cfg.Connections != nil {
			return n.cfg.Connections(body)
		}
	}
	return nil, errUnknownRequest
}

// Audit sends a query for audit records to the other nodes. It returns their results, and the names of the nodes
// without one.
//
// Deprecated: Use AskAudit.
func (n *Node) Audit(query []byte) (results [][]byte, silent []string) {
	if n == nil {
		return nil, nil
	}
	replies := n.askAllWithin(auditTimeout, askAudit, query)
	for _, m := range n.members.Members() {
		if reply, ok := replies[m.Name]; ok {
			results = append(results, reply)
		} else if m.Name != n.self() && !n.IsRemoved(m.Name) {
			silent = append(silent, n.nameOf(m.Name))
		}
	}
	return results, silent
}

// AskAudit is like AskTopic for Config.Audit, which all releases answer.
func (n *Node) AskAudit(ctx context.Context, query []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	return n.askEach(ctx, askAudit, query, which, use)
}

// Roster returns the other members, also those that are stopped, and all nodes that were ever removed. It asks no
// node, so it sets only Name, State, and Since for a removal. A nil Node has none.
func (n *Node) Roster() (list []api.NodeInfo) {
	if n == nil {
		return nil
	}

	for _, m := range n.members.Members() {
		if m.Name != n.self() && !n.IsRemoved(m.Name) {
			list = append(list, api.NodeInfo{Name: n.nameOf(m.Name), State: string(m.State)})
		}
	}
	for _, r := range n.cfg.Identity.RemovedSince(time.Time{}, math.MaxInt) {
		if r.Node != n.self() && !r.IsNote() && n.describeRevocation(r) == "" {
			list = append(list, api.NodeInfo{Name: r.Name, State: api.NodeRemoved, Since: time.Unix(r.At, 0)})
		}
	}
	return list
}

// AppKeys returns the keys with which the other nodes sign tokens for web applications, by the ID of the node.
func (n *Node) AppKeys() map[string][]byte {
	if n == nil {
		return nil
	}
	return n.askAll(askAppKey, nil)
}

// Reachable returns the IDs of the other members that are not known to be down. A nil Node has none.
func (n *Node) Reachable() (ids []string) {
	if n == nil {
		return nil
	}
	for _, m := range n.members.Members() {
		if m.Name != n.self() && (m.State == gossip.Alive || m.State == gossip.Suspect) {
			ids = append(ids, m.Name)
		}
	}
	return ids
}

// AskSCIM calls Config.SCIM of another node. The error is errors.ErrUnsupported if its release has no such request.
func (n *Node) AskSCIM(ctx context.Context, id string, request []byte) ([]byte, error) {
	reply, err := n.ask(ctx, id, askSCIM, request)
	if isUnknownRequest(err) {
		return nil, errors.ErrUnsupported
	}
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", n.nameOf(id), err)
	}
	return reply, nil
}

func isUnknownRequest(err error) bool {
	refused, ok := errors.AsType[*gossip.RefusedError](err)
	return ok && refused.Text == errUnknownRequest.Error()
}

// askAll sends a request to all live members at the same time, and returns their replies by ID.
func (n *Node) askAll(what byte, body []byte) map[string][]byte {
	return n.askAllWithin(askTimeout, what, body)
}

func (n *Node) askAllWithin(timeout time.Duration, what byte, body []byte) map[string][]byte {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	replies := map[string][]byte{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, m := range n.members.Members() {
		if m.Name == n.self() || m.State != gossip.Alive && m.State != gossip.Suspect {
			continue
		}
		asking.Go(func() {
			reply, err := n.ask(ctx, m.Name, what, body)
			if err != nil {
				n.cfg.Log.Warn("no answer from another node", "node", n.nameOf(m.Name), "request", what, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			replies[m.Name] = reply
		})
	}
	asking.Wait()
	return replies
}
