// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/test/kit/fakesettings"
)

func TestAQuietStreamGetsSpacesOnlyIfItsCallerAsks(t *testing.T) {
	for query, spaces := range map[string]string{"follow=true": "", "follow=true&keep_alive=true": "   "} {
		synctest.Test(t, func(t *testing.T) {
			events := NewEvents(8)
			s := &Server{cfg: Config{Events: events, Settings: fakesettings.Of(config.Config{KeepAlive: 30 * time.Second})}}
			time.AfterFunc(100*time.Second, func() { events.Publish(api.Event{Type: api.EventLost}) })

			ctx, cancel := context.WithTimeout(t.Context(), 101*time.Second)
			defer cancel()
			w := httptest.NewRecorder()
			s.events(w, httptest.NewRequestWithContext(ctx, "GET", "/v1/events?"+query, nil))

			if got := w.Body.String(); !strings.HasPrefix(got, spaces+"{") || !json.Valid([]byte(got)) {
				t.Errorf("%s: %q", query, got)
			}
		})
	}
}
