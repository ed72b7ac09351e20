// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestAllGoodbyesComeBeforeTheRecordsOfMostConnections(t *testing.T) {
	const flows = 20 * maxCalls
	l := readyLoop(t, 1)

	var told, finished, early atomic.Int32
	for range flows {
		f := new(flow)
		l.reserve(f)
		l.publish(f)
		l.call(f, func() {
			told.Add(1)
			l.goAfterCalls(func() {
				if told.Load() < flows {
					early.Add(1)
				}
				finished.Add(1)
			})
		})
	}

	kit.Eventually(t, "all flows to finish", func() bool {
		l.runCalls()
		return finished.Load() == flows
	})
	if early.Load() > maxCalls {
		t.Errorf("%d of %d flows have finished while clients waited", early.Load(), flows)
	}
}
