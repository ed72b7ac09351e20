// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// open opens a connection of erin to db, and returns a function that closes it.
func (r *rig) open(change func(*proxy.Relayed)) (hangUp func()) {
	opened := proxy.Relayed{Connection: session.NewConnection(erin.ID), Session: erin}
	opened.Connection.Service = "db"
	if change != nil {
		change(&opened)
	}

	r.Relayed(opened)
	return func() { r.ConnectionClosed(opened.Connection, session.ReasonClientClosed, nil, nil) }
}

func TestEachLoginOfAPersonHasItsRecordsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		for range 200 {
			hangUp := r.open(nil)
			r.open(nil)()
			r.mustHaveWritten(t, "connection connection close")

			time.Sleep(5 * time.Minute)
			hangUp()
			r.mustHaveWritten(t, "close")
		}
	})
}

func TestAPoolStaysSummedUpUntilItRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		for range listedAccesses {
			r.open(nil)()
		}
		r.written()

		for range 200 {
			r.open(nil)()
			time.Sleep(time.Minute)
		}
		r.mustHaveWritten(t, "")

		time.Sleep(calmTime)
		r.mustHaveWritten(t, "connection*200/200/0")
		r.open(nil)()
		r.mustHaveWritten(t, "connection close")
	})
}

func TestOverlappingConnectionsHideNoChange(t *testing.T) {
	for _, isBrowser := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig()
			hangUp := r.open(nil)
			for range 1000 {
				r.open(func(o *proxy.Relayed) { o.Connection.Passive = isBrowser })()
			}
			if most := map[bool]int{true: 3, false: listedOverlaps + 3}[isBrowser]; len(r.written()) > most {
				t.Errorf("more than %d records", most)
			}

			hangUp()
			r.open(nil)
			if len(r.records) != 3 || !r.records[0].Repeats.Unbroken {
				t.Errorf("want an unbroken sum, a close and an opening: %+v", r.records)
			}
		})
	}
}

func TestLackOfRoomMakesSumsThatSaySo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.isFull = true
		for range 3 {
			r.open(nil)()
			time.Sleep(time.Hour)
		}
		r.mustHaveWritten(t, "connection close")
		if sums := r.Pending(&api.AuditQuery{}); len(sums) != 1 || !sums[0].Repeats.NoRoom || sums[0].Repeats.Unbroken {
			t.Errorf("sums: %+v", sums)
		}

		r.open(func(o *proxy.Relayed) { o.UpstreamID = 7 })()
		r.mustHaveWritten(t, "connection")

		r.isFull = false
		r.open(nil)()
		r.mustHaveWritten(t, "connection*2/3/0 connection close")
	})
}

func TestConnectionsWithDifferentGrantsShareNoSum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.isFull = true
		for _, grants := range slices.Repeat([][]string{nil, {"prod (a)"}, {"prod (a)", "logs (b)"}}, 3) {
			r.open(func(o *proxy.Relayed) { o.Connection.Grants = grants })()
		}
		r.Flush()

		records := map[string]int{}
		for _, record := range r.records {
			if record.Grants != nil {
				records[strings.Join(*record.Grants, "+")]++
			}
		}
		if len(r.records) != 9 || len(records) != 2 || records["prod (a)"] != 3 || records["prod (a)+logs (b)"] != 3 {
			t.Errorf("want an opening, a close and a sum for each: %v of %d", records, len(r.records))
		}
	})
}
