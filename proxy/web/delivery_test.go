// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// pausingApplication takes the last byte of an upload at a certain time.
type pausingApplication struct {
	net.Conn
	reads time.Time
}

func (a pausingApplication) BytesAtRisk() int {
	if time.Now().Before(a.reads) {
		return 1
	}
	return 0
}

func TestUploadSucceedsOnlyIfItIsDelivered(t *testing.T) {
	for pause, want := range map[time.Duration]bool{applicationPause / 2: true, 2 * applicationPause: false} {
		synctest.Test(t, func(t *testing.T) {
			socket, _ := net.Pipe()
			application := pausingApplication{socket, time.Now().Add(pause)}

			u := &upload{socket: newTrimmingConn(application)}
			u.sending, u.sent = context.WithCancel(t.Context())
			u.complete.Store(true)
			u.sent()

			succeeded := u.sendRest(httptest.NewRecorder())
			delivered := application.BytesAtRisk() == 0
			if succeeded != want || delivered != want {
				t.Errorf("pause of %v: succeeded %t, delivered %t; want both %t", pause, succeeded, delivered, want)
			}
		})
	}
}
