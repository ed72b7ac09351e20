// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bufio"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/cluster/standing"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// joinTimeout is how long a node tries to join before it gives up.
const joinTimeout = 20 * time.Second

// JoinByToken makes this node a member, if it is not one already. Dir is Config.Dir. Call it before NewTimebase, because the node gets
// a new ID.
func JoinByToken(ctx context.Context, identity *pki.Identity, dir, text string, log *slog.Logger) error {
	token, err := parseToken(text)
	if err != nil {
		return err
	}
	if !identity.Needs(token) {
		log.Info("already in a cluster: ignoring the token", "cluster", identity.Cluster())
		return nil
	}
	if err := join(ctx, identity.Join, token, dir); err != nil {
		return err
	}
	log.Info("joined", "cluster", identity.Cluster(), "id", identity.ID())
	return nil
}

func parseToken(text string) (pki.Token, error) {
	token, err := pki.ParseToken(text)
	if err != nil {
		return token, &api.Error{Code: api.CodeBadRequest, Message: "--join: " + err.Error(),
			Hint: "pass the complete output of: curfew cluster token"}
	}
	return token, nil
}

// joinFunc is pki.Identity.Join or JoinAsCopy.
type joinFunc func(context.Context, pki.Token, pki.Dial, func(authority, addr string) error) error

func join(ctx context.Context, with joinFunc, token pki.Token, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	err := with(ctx, token, dialJoin, func(authority, addr string) error {
		if err := standing.StartAfresh(dir); err != nil {
			return err
		}
		return writePeers(dir, []roster.Entry{{ID: roster.ID(authority), Addr: addr}}) // it leads to the others
	})
	if err == nil {
		return nil
	}
	advice := "check that this host can reach the token's address over UDP, then create a new token: curfew cluster token"
	if errors.Is(err, pki.ErrToken) {
		advice = "create a new one with: curfew cluster token"
	} else if errors.Is(err, pki.ErrNameTaken) {
		advice = "the token wasn't used; a node with no name in its configuration uses its hostname"
	}
	return &api.Error{Code: api.CodeUnavailable, Message: "join the cluster: " + err.Error(), Hint: advice, Cause: err}
}

func dialJoin(ctx context.Context, addr string, verify func([]*x509.Certificate) error) (io.ReadWriteCloser, error) {
	c, err := mesh.DialJoin(ctx, addr, verify)
	if err != nil {
		return nil, err // not a nil *JoinConn
	}
	return c, nil
}

// admit is mesh.Config.Join: it admits a node that has a token.
func (n *Node) admit(ctx context.Context, conn *mesh.JoinConn) {
	peeked := peekedConn{conn, bufio.NewReader(conn)}
	if peeked.isStopReport() {
		n.takeStopReport(ctx, peeked)
		return
	}

	name, id, err := n.cfg.Identity.Admit(peeked, func(name string) error { return n.checkName(ctx, name) })
	if err != nil {
		n.cfg.Log.Warn("a node could not join", "name", name, "from", conn.RemoteAddr(), "error", err)
		n.cfg.Counts.Part("pki").Inc("join_refused")
		n.cfg.Recorder.Publish(api.Event{Type: api.EventCluster, Detail: fmt.Sprintf("a node at %v could not join: %v", conn.RemoteAddr(), err)})
		return
	}
	n.members.SetName(roster.ID(id), name)
	n.cfg.Log.Info("a node joined", "name", name, "id", id, "from", conn.RemoteAddr())
	n.cfg.Counts.Part("pki").Inc("joined")
	n.cfg.Recorder.ClusterChanged(api.Caller{}, fmt.Sprintf("node %s joined from %v", name, conn.RemoteAddr()))
}

// checkName returns pki.ErrNameTaken if a member with a name answers. A host that was set up again can still be listed
// as alive under its old ID.
func (n *Node) checkName(ctx context.Context, name string) error {
	if strings.EqualFold(name, n.cfg.Name) {
		return pki.ErrNameTaken
	}
	if n.parts.IsConnector(strings.ToLower(name)) {
		return errors.New("a connector already has this node's name; remove the connector or choose another name")
	}

	namesakes := n.members.Select(func(m roster.Member) bool { return strings.EqualFold(m.Name, name) })
	for r := range askStatus.Ask(ctx, n.fanout, namesakes, fanout.Nothing{}) {
		if r.Err == nil {
			return pki.ErrNameTaken
		}
	}
	return nil
}

// Token implements server.Cluster.
func (n *Node) Token(_ context.Context, req api.TokenRequest, by api.Caller) (api.TokenResult, error) {
	if err := n.Waiting(); err != nil {
		return api.TokenResult{}, err
	}
	token, err := n.cfg.Identity.NewToken([]string{n.advertised.String()}, req.TTL.Duration(), cmp.Or(req.Uses, 1))
	if err != nil {
		return api.TokenResult{}, n.explain(err)
	}
	expires := n.cfg.Clock.Wall().Add(req.TTL.Duration())
	n.cfg.Log.Info("token created", "uses", req.Uses, "expires", expires, "by", by.Name)
	n.cfg.Recorder.ClusterChanged(by,
		fmt.Sprintf("join token created, uses: %d, valid until %s", req.Uses, expires.UTC().Format(time.RFC3339)))
	return api.TokenResult{Token: token.Text(), Expires: expires}, nil
}

const noAuthorityHint = "start one; if they're all permanently lost, run `curfew cluster reset`" + phrase.On +
	"one node, then restart every other node with --join and a token from that node"

// explain adds the names of authorities to an error if only an authority can do what an operator wants.
func (n *Node) explain(err error) error {
	if !errors.Is(err, pki.ErrNotAuthority) {
		return err
	}
	var names []string
	for _, m := range n.authorities() {
		names = append(names, m.Name)
	}
	advice := "no authority node is reachable; " + noAuthorityHint
	if len(names) > 0 {
		advice = "run this on an authority node: " + strings.Join(names, ", ")
	}
	return &api.Error{Code: api.CodeForbidden, Message: err.Error(), Hint: advice, Cause: err}
}

// authorities returns the other live members that are authorities, according to their metadata.
func (n *Node) authorities() []roster.Member {
	return n.members.Select(func(m roster.Member) bool {
		return m.ID != n.self() && m.State == roster.Alive && m.Meta().Authority
	})
}

// Change implements server.Cluster. Use Remove to learn which members have confirmed a removal.
func (n *Node) Change(ctx context.Context, req api.ClusterChange, by api.Caller) error {
	var detail string
	var err error
	switch {
	case req.Init && n.Waiting() == nil:
		return nil
	case n.cfg.Size > 0 && req.Init:
		return errHasSecret
	case req.Init:
		detail, err = "this node started a cluster", n.stopWaiting()
	case req.Stopped != "":
		detail = "removed node " + req.Stopped + " was confirmed as stopped"
		err = n.confirmStopped(ctx, req.Stopped)
	case req.Promote != "":
		detail, err = req.Promote+" was promoted to an authority node", n.promote(ctx, req.Promote)
	default:
		detail = DescribeRemoval(req)
		err = storeError(n.Remove(ctx, req))
	}
	if err != nil {
		return n.explain(err)
	}
	n.cfg.Log.Warn("cluster changed", "change", detail, "by", by.Name)
	n.cfg.Recorder.ClusterChanged(by, detail)
	return nil
}

// find returns the ID of another node. Text is its name, its ID, or the beginning of its ID.
func (n *Node) find(text string) (roster.ID, error) {
	var ids []roster.ID
	for _, m := range n.members.All() {
		if isCalled(string(m.ID), m.Name, text) {
			ids = append(ids, m.ID)
		}
	}
	if len(ids) == 0 && !pki.IsID(text) {
		ids = n.findElsewhere(text)
	}
	switch {
	case len(ids) == 0 && pki.IsID(text):
		return roster.ID(text), nil // a node that is forgotten here
	case len(ids) == 0:
		return "", &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no node %s", text), Hint: "list them with: curfew nodes"}
	case len(ids) > 1:
		return "", &api.Error{Code: api.CodeBadRequest, Message: fmt.Sprintf("%d nodes are named %s", len(ids), text),
			Hint: "specify the ID: " + n.describeIDs(ids)}
	case ids[0] == n.self():
		return "", &api.Error{Code: api.CodeBadRequest, Message: "that name or ID refers to this node",
			Hint: "run this on another authority node; to leave the cluster temporarily, stop the agent"}
	}
	return ids[0], nil
}

// describeIDs tells namesakes apart. A host that was set up again has the same address as before.
func (n *Node) describeIDs(ids []roster.ID) string {
	answered := n.statuses()
	list := make([]string, len(ids))
	for i, id := range ids {
		state := "unreachable"
		if _, ok := answered[id]; ok {
			state = "running"
		}
		list[i] = string(id) + " (" + state + ")"
	}
	return strings.Join(list, " or ")
}

func isCalled(id, name, text string) bool {
	return strings.EqualFold(name, text) || len(text) >= roster.ShortID && strings.HasPrefix(id, text)
}

// findElsewhere is find for members that only other nodes know. A kill names those, too.
func (n *Node) findElsewhere(text string) (ids []roster.ID) {
	for _, p := range n.confirm.UnknownMembers(context.Background()) {
		if isCalled(string(p.ID), p.Name, text) {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// promote gives another node the root key.
func (n *Node) promote(ctx context.Context, text string) error {
	id, err := n.find(text)
	if err != nil {
		return err
	}
	key, err := n.cfg.Identity.RootKey()
	if err != nil {
		return err
	}
	_, err = askPromote.AskOne(ctx, n.fanout, id, key)
	return err
}

// answerPromote takes the root key from an authority.
func (n *Node) answerPromote(_ context.Context, from roster.ID, key []byte) ([]byte, error) {
	if err := n.cfg.Identity.TakeRootKey(key); err != nil {
		return nil, err
	}

	n.cfg.Log.Warn("this node is now an authority node", "by", n.members.NameOf(from))
	n.Publish()
	return nil, n.gossip.Update()
}

// AskAuthority sends a request of pki.Identity.Renew to an authority. It tries the authorities in random order, because a compromised
// member could pretend to be one. It returns an error for a nil Node.
func (n *Node) AskAuthority(ctx context.Context, request []byte) ([]byte, error) {
	return n.askAuthority(ctx, askSign, request)
}

func (n *Node) askAuthority(ctx context.Context, question fanout.Raw, request []byte) ([]byte, error) {
	err := errors.New("no authority node is reachable")
	if n == nil {
		return nil, err
	}
	list := n.authorities()
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	for _, m := range list {
		reply, askErr := question.AskOne(ctx, n.fanout, m.ID, request)
		if askErr == nil {
			return reply, nil
		}
		err = fmt.Errorf("%s: %w", m.Name, askErr)
	}
	return nil, err
}
