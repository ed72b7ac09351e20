// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestHeartbeatsBehindAPortForwardAreNoActivity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		activity := &session.Activity{Now: func() session.Instant { return session.Instant(time.Now().UnixNano()) }}
		socket := struct {
			io.ReadWriter
			io.Closer
		}{ReadWriter: new(bytes.Buffer)}
		stream := newClusterStream(socket, http.Header{"Upgrade": {spdyUpgrade}}, &meter{activity: activity, client: true})

		counts := func(message string) bool {
			time.Sleep(10 * time.Second)
			if _, err := stream.Write(append([]byte{0, 0, 0, 3, 0, 0, 0, byte(len(message))}, message...)); err != nil {
				t.Fatal(err)
			}
			return activity.LastUse() == activity.Now()
		}

		for range 3 {
			counts("PING")
		}
		if counts("PING") {
			t.Error("a regular heartbeat is activity")
		}
		if !counts("GET key") {
			t.Error("a request is no activity")
		}
	})
}
