// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster"
)

var fleetSize = flag.Int("fleet", 5, "hosts of TestCostOfRecords")

// A new node gets the records of members that are off, also if they do not fit into one message, and keeps them.
func TestRecordsArePassedOnAndStored(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		for _, h := range f.hosts {
			h.offer.Store(fmt.Sprintf("%*s", cluster.MaxOffer, h.name))
			h.Publish()
		}
		f.settle()
		f.stop(f.hosts[1:]...)
		f.replaceAuthority()
		gateway := f.hosts[0]
		f.stop(gateway)
		f.start(gateway)
		if !f.knowsAll(gateway) {
			f.t.Error("the records are lost in a restart")
		}
		f.start(f.hosts[1:]...)
		f.settle()
	})
}

func TestOwnerOfARecordWinsAfterARestore(t *testing.T) {
	inFleet(t, 3, func(f *fleet) {
		h := f.hosts[1]
		f.stop(h)
		f.must(os.WriteFile(filepath.Join(h.dir, "records.json"), []byte("damaged"), 0o600))
		h.clock.wall = -time.Hour
		h.offer.Store("restored")
		f.start(h)
		f.settle()
	})
}

func TestCostOfRecords(t *testing.T) {
	inFleet(t, *fleetSize, func(f *fleet) {
		sent := func() (bytes float64) {
			for _, h := range f.hosts {
				s := h.link.Stats().Sent
				bytes += float64(s.PacketBytes + s.StreamBytes)
			}
			return bytes / float64(len(f.hosts))
		}
		time.Sleep(20 * time.Second) // each node compares with each new one
		before := sent()
		time.Sleep(10 * time.Second)
		var memory runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&memory)
		f.t.Logf("per node at rest: %.1f kB/s, %.1f MB", (sent()-before)/1e4, float64(memory.HeapAlloc)/1e6/float64(len(f.hosts)))
		f.hosts[0].offer.Store("changed")
		f.hosts[0].Publish()
		time.Sleep(100 * time.Millisecond) // of simulated time
		for _, h := range f.hosts {
			if !f.knowsAll(h) {
				f.t.Errorf("%s has not got a new record at once", h.name)
			}
		}
	})
}
