// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"io"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// A node with a full disk cannot store a new session. So another member, its deputy, begins the sign-in in its place.
// The further steps follow by their tag. This needs nothing from clients, browsers and balancers.

// maxDeputies limits the members that one request is offered to.
const maxDeputies = 3

// askDeputy returns the answer of a deputy, if the request needs one and one takes it. The body can still be read
// afterwards.
func (f *forwarder) askDeputy(r *http.Request, signIns SignIns) (_ forwardedAnswer, ok bool) {
	if r.TLS == nil || !signIns.Begins(r) || signIns.HasRoom() {
		return forwardedAnswer{}, false
	}

	body, _ := io.ReadAll(io.LimitReader(r.Body, maxForwardedBody+1)) // each handler refuses a part of one
	rewind := func() { r.Body = io.NopCloser(bytes.NewReader(body)) }
	defer rewind()

	members := signIns.Deputies()
	for _, id := range members[:min(len(members), maxDeputies)] {
		rewind()
		a, err := f.askToServe(r, roster.ID(id))
		if err == nil {
			return a, true
		}
	}
	return forwardedAnswer{}, false
}
