// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/tunnel/filler"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Balancers and proxies cut connections without payload, whatever their TCP keepalives. So a periodic pass sends a
// filler on each quiet leg whose peer has asked for that. The peer does not answer, so no filler can count as activity.
//
// A filler must not be sent into a pause of the network. TCP would repeat it ever more rarely, and after the pause all
// payload would wait behind it for up to two minutes. So the peer's host must first answer a TCP keepalive probe.

const (
	maxPassPeriod = 10 * time.Second       // so that a shorter Agent.KeepAlive soon applies
	probePatience = 2 * time.Second        // how long a pass waits for the answers to its probes
	probeCheck    = 100 * time.Millisecond // the kernel has no event for them
)

// fillerRecord is never changed.
var fillerRecord = []byte(filler.Record)

// keptLeg is a leg whose peer takes fillers. No method blocks, and any goroutine may call them.
type keptLeg interface {
	// use calls f with the socket, unless that is closed.
	use(f func(fd int))
	// fill sends a filler if the leg is between two records, and still needs one.
	fill(quiet time.Duration)
}

// needsFiller reports whether a socket has been quiet for a time, and can take a filler. With an empty queue, the kernel
// takes all of it or nothing, and a peer that does not read makes nothing grow. A peer that has closed its socket would
// answer with a reset.
func needsFiller(s tcpstate.State, quiet time.Duration) bool {
	return s.Established && s.Unacknowledged == 0 && min(s.SinceData, s.SinceSent) >= quiet
}

// sendFillers makes passes until ctx is done. A leg is quiet for half of Agent.KeepAlive before it needs a filler. The
// waits for the next pass and for the probe each take at most another quarter.
func (p *Proxy) sendFillers(ctx context.Context) {
	period := func() time.Duration { return min(p.cfg.Agent.KeepAlive()/4, maxPassPeriod) }
	next := time.NewTimer(period())
	defer next.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}

		next.Reset(period())
		p.fillQuietLegs(ctx, p.cfg.Agent.KeepAlive()/2, min(period(), probePatience))
	}
}

// fillQuietLegs is one pass.
func (p *Proxy) fillQuietLegs(ctx context.Context, quiet, patience time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	var probed []keptLeg
	for _, c := range p.live.snapshot() {
		for _, l := range c.keptLegs() {
			if s := stateOfLeg(l); needsFiller(s, quiet) && s.Silence == 0 {
				l.use(tcpstate.HurryProbes)
				probed = append(probed, l)
			}
		}
	}

	fillIfHeard := func(l keptLeg) (heard bool) {
		if heard = stateOfLeg(l).SinceAck <= tcpstate.HurriedProbes; heard {
			l.use(tcpstate.RelaxProbes)
			l.fill(quiet)
		}
		return heard
	}
	for {
		probed = slices.DeleteFunc(probed, fillIfHeard)
		if len(probed) == 0 || ctx.Err() != nil {
			break
		}

		wait.For(ctx, probeCheck)
	}

	for _, l := range probed {
		l.use(tcpstate.RelaxProbes)
	}
}

func stateOfLeg(l keptLeg) tcpstate.State {
	s := tcpstate.State{Closed: true}
	l.use(func(fd int) { s = tcpstate.OfDescriptor(fd) })
	return s
}
