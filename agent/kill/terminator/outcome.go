// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Layers that can take part in the end of a session.
const (
	LayerGate      = "gate"      // the kernel drops payload
	LayerDestroy   = "destroy"   // the privileged process destroyed the sockets on request
	LayerSweep     = "sweep"     // the privileged process found and destroyed them by itself
	LayerUserspace = "userspace" // the proxy process reset them
)

// outcomeAborted is the outcome of a connection that was reset from user space.
const outcomeAborted = api.OutcomeDestroyed

// Outcome is the outcome of a session's end.
type Outcome struct {
	Ending      session.Ending
	Connections map[*session.Connection]string // api.OutcomeDestroyed, api.OutcomeGone or api.OutcomeLeft of each
	Statements  session.Statements             // that were running on the connections
	Verified    bool                           // the kernel has no socket of the session any more, except for Listening
	Shut        session.Instant                // when the gate was shut
	Late        time.Duration                  // from the deadline, or the call, to Shut
	Took        time.Duration                  // from the deadline, or the call, until the end was verified
	Swept       bool                           // the sweep destroyed all sockets, at an unknown time: Late and Took are zero
	Layers      []string                       // the layers that took part
	Err         error
	Listening   int // upstream sockets that only wait for the end of a statement, or keep locks until then
}

// allGone reports whether there were connections and all of them were gone already.
func (o *Outcome) allGone() bool {
	destroyed, gone, left := o.Count()
	return gone > 0 && destroyed+left == 0
}

// Count returns how many connections have each outcome.
func (o *Outcome) Count() (destroyed, gone, left int) {
	for _, outcome := range o.Connections {
		switch outcome {
		case api.OutcomeDestroyed:
			destroyed++
		case api.OutcomeGone:
			gone++
		default:
			left++
		}
	}
	return destroyed, gone, left
}

// complete reports whether no socket is left.
func complete(outcomes []bpf.Outcome) bool {
	for _, o := range outcomes {
		if o != bpf.Destroyed && o != bpf.Gone {
			return false
		}
	}
	return true
}

func (o *Outcome) addLayer(layer string) {
	if !slices.Contains(o.Layers, layer) {
		o.Layers = append(o.Layers, layer)
	}
}

// add adds the outcomes of sockets to those of their connections. "Left" wins over "destroyed", and "destroyed" over "gone".
func (o *Outcome) add(sockets []ownedSocket, outcomes []bpf.Outcome) {
	if o.Connections == nil {
		o.Connections = make(map[*session.Connection]string, len(sockets)/2)
	}
	for i, s := range sockets {
		switch have := o.Connections[s.owner]; {
		case outcomes[i] != bpf.Destroyed && outcomes[i] != bpf.Gone:
			o.Connections[s.owner] = api.OutcomeLeft
		case outcomes[i] == bpf.Destroyed && have != api.OutcomeLeft:
			o.Connections[s.owner] = api.OutcomeDestroyed
		case have == "":
			o.Connections[s.owner] = api.OutcomeGone
		}
	}
}
