// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/audit/metrics"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
)

// The policy engine of a service is asked last, with the token in its file. A connection that the rules refuse is not asked about.
func TestPolicyEngineIsAskedLast(t *testing.T) {
	var asked atomic.Int64
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := asked.Add(1)
		if r.Header.Get("Authorization") != "Bearer s3cret" {
			t.Errorf("authorization %q", r.Header.Get("Authorization"))
		}
		_, _ = fmt.Fprintf(w, `{"decision_id":"d-%d","result":%t}`, n, n == 1)
	}))
	t.Cleanup(engine.Close)
	opa := &config.OPA{URL: engine.URL + "/v1/data/x", Timeout: 5 * time.Second, TokenFile: "token"}
	c := config.Default()
	c.Services = []config.Service{
		{Name: "none", Allow: "true"},
		{Name: "no", Allow: "false", OPA: opa},
		{Name: "more", Allow: "true", Require: config.Require{ACR: []string{"mfa"}}, OPA: opa},
		{Name: "yes", Allow: "true", OPA: opa},
	}
	r := &settings.Proxy{Config: c, FileContents: map[string][]byte{"token": []byte("s3cret\n")}}
	m := metrics.New("")
	a := authz.NewAuthorizer(authz.AuthorizerConfig{Agent: authz.NoAgent{}, Clock: hostclock.Clock{}, Counts: &m.PolicyAnswers})
	if err := useNow(a.Prepare(authz.PolicyOf(r))); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.CloseIdle)
	for _, tc := range []struct {
		service, decision string
		reason            session.Reason
		asked             int64
	}{
		{"none", "", "", 0},
		{"no", "", session.ReasonDenied, 0},
		{"more", "", session.ReasonStepUp, 0},
		{"unknown", "", session.ReasonDenied, 0},
		{"yes", "d-1", "", 1},
		{"yes", "d-2", session.ReasonDenied, 2}, // cache: 0s
	} {
		decision, err := a.Authorize(session.Session{}, tc.service, netip.MustParseAddrPort("10.1.2.3:4"))
		if decision != tc.decision || (err == nil) != (tc.reason == "") || err != nil && session.ReasonOf(err) != tc.reason || asked.Load() != tc.asked {
			t.Errorf("%s: decision %q, error %v, asked %d times; want %+v", tc.service, decision, err, asked.Load(), tc)
		}
	}
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	text, _ := io.ReadAll(w.Body)
	if !strings.Contains(string(text), `curfew_policy_engine_answers_total{result="denied",service="yes"} 1`) {
		t.Error("the no is not counted")
	}
}
