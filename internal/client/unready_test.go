// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestNodeThatIsNotReadyEndsNoSession(t *testing.T) {
	for state, ended := range map[string]bool{"ready": true, "draining": true, "catching up": false} {
		node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path != "/readyz":
				answer(w, http.StatusNotFound, api.Error{Code: api.CodeUnknownKey})
			case state != "ready":
				http.Error(w, state, http.StatusServiceUnavailable)
			}
		}))
		defer node.Close()
		addr, _ := ParseAddress(node.URL)
		trust := Trust{Pin: new(api.FingerprintOf(node.Certificate()))}

		_, err := newAgent(addr, trust, OpenStore(t.TempDir(), addr), nil, nil).openTunnel(t.Context(), "db", io.Discard)
		_, isEnd := errors.AsType[*EndedError](err)
		if isEnd != ended || !ended && !strings.Contains(fmt.Sprint(err), state) {
			t.Errorf("%s: %v", state, err)
		}
	}
}
