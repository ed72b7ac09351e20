// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"io"
	"net/http"
)

// A node with a full disk cannot store a new session. So another member, its deputy, begins the sign-in in its place.
// The further steps follow by their tag. This needs nothing from clients, browsers and balancers.

// maxDeputies limits the members that one request is offered to.
const maxDeputies = 3

// Deputies says which sign-ins go to other members, and to which. With the zero value, none do.
type Deputies struct {
	// BeginsSignIn reports whether a request is the first step of a sign-in.
	BeginsSignIn func(*http.Request) bool
	// HasRoom reports whether this node can store a session.
	HasRoom func() bool
	// List returns the IDs of the members that offer the same sign-ins as this node, the best first.
	List func() []string
}

func (d *Deputies) applyTo(r *http.Request) bool { return d.BeginsSignIn != nil && d.BeginsSignIn(r) }

// askDeputy returns the answer of a deputy, if the request needs one and one takes it. The body can still be read
// afterwards.
func (n *Node) askDeputy(r *http.Request) (_ answered, ok bool) {
	d := &n.cfg.Deputies
	if r.TLS == nil || !d.applyTo(r) || d.HasRoom() {
		return answered{}, false
	}

	body, _ := io.ReadAll(io.LimitReader(r.Body, maxForwardedBody+1)) // each handler refuses a part of one
	rewind := func() { r.Body = io.NopCloser(bytes.NewReader(body)) }
	defer rewind()

	members := d.List()
	for _, id := range members[:min(len(members), maxDeputies)] {
		rewind()
		a, err := n.askToServe(r, id)
		if err == nil {
			return a, true
		}
		n.cfg.Log.Debug("a member does not take a sign-in", "node", n.nameOf(id), "error", err)
	}
	return answered{}, false
}

// servesAsDeputy reports whether this node takes a forwarded request that has no tag.
func (n *Node) servesAsDeputy(r *http.Request) bool {
	return n.cfg.Deputies.applyTo(r) && n.cfg.Deputies.HasRoom() && n.Ready() == nil
}
