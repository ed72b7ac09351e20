// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"io"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// alwaysBusy is a tracker with nothing to cancel.
type alwaysBusy struct{ wire.Opaque }

func (alwaysBusy) Running() (int, wire.Cancel) { return 0, nil }

func init() {
	protocolsByName["peeking"] = &protocol{peeksBelowTLS: true, keepAlives: func() wire.Tracker { return alwaysBusy{} }}
}

func TestABusyServerGetsOnlyItsClientsCloseNotify(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		r := w.rig(t, func(c halfCloser) {
			_, how := readToEnd(c)
			_, _ = io.WriteString(c, how)
			_ = c.CloseWrite()
		})
		s := r.proxy.routes.Load().services["db"].Service
		s.Protocol = "peeking"
		if err := r.proxy.Update([]Service{s}); err != nil {
			t.Fatal(err)
		}

		want := complete
		if w.upstream && w.max == 0 {
			want = cut
		}

		c := w.open(r)
		_ = c.CloseWrite() // the read fails, too
		if got, err := io.ReadAll(c); string(got) != want || err != nil {
			t.Errorf("the upstream's stream ended %s, want %s: %v", got, want, err)
		}
		r.wantRelease(1, session.ReasonClientClosed)
	})
}

func TestOnlyTheAlertForABareEndIsNoLoss(t *testing.T) {
	for _, c := range []struct {
		bare  bool
		from  int
		alert byte
		want  bool
	}{
		{true, upstreamEnd, alertDecodeError, true},
		{false, upstreamEnd, alertDecodeError, false},
		{true, clientEnd, alertDecodeError, false},
		{true, upstreamEnd, alertBadRecordMAC, false},
	} {
		var r relay
		r.bareEnd.Store(c.bare)

		err := new(tls13Leg).control(typeAlert, []byte{2, c.alert})
		if r.answersBareEnd(c.from, err) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
