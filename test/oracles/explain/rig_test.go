// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package explain compares what curfew explain and curfew reload say with what real connections get.
package explain

import (
	"crypto/tls"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestMain(m *testing.M) { harness.Main(m) }

// link is a client's connection to an echo server.
type link struct{ net.Conn }

// dial connects from a loopback address. Whether the agent has refused shows in works.
func dial(t *testing.T, a *harness.Agent, creds harness.Credentials, service, source string) link {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
	tcp := kit.Must(dialer.Dial("tcp", a.Gateway))(t)
	return secure(t, tcp, creds, service)
}

// secure begins TLS on a connection to a gateway.
func secure(t *testing.T, tcp net.Conn, creds harness.Credentials, service string) link {
	t.Cleanup(func() { tcp.Close() })

	config := creds.TLS(t, service)
	config.InsecureSkipVerify = true // the certificate lacks the names of services
	return link{tls.Client(tcp, config)}
}

// works reports whether a line comes back. An SSH service accepts it, too. A hang fails the test.
func (l link) works(t *testing.T) bool {
	t.Helper()

	return !probe.IsRefused(t, l, "SSH-2.0-test\r\n")
}

func explain(t *testing.T, a *harness.Agent, q api.ExplainQuery) api.Explanation {
	t.Helper()
	e := kit.Must(a.Control.Explain(t.Context(), q))(t)
	return e
}

func reload(t *testing.T, a *harness.Agent, args ...string) harness.Result {
	t.Helper()
	return a.Curfew(t, append([]string{"reload", "--run", a.RunDir()}, args...)...)
}

func reloadCuts(t *testing.T, a *harness.Agent, args ...string) *api.ReloadCuts {
	t.Helper()
	return reloadResult(t, a, args...).Cut
}

func reloadResult(t *testing.T, a *harness.Agent, args ...string) rundir.ReloadResult {
	t.Helper()
	r := reload(t, a, append(args, "-o", "json")...)

	var result rundir.ReloadResult
	if err := json.Unmarshal([]byte(r.Stdout), &result); err != nil || r.Code != 0 || result.Cut == nil {
		t.Fatalf("reload %v: %+v", args, r)
	}
	return result
}

// question is the part of a policy engine's input that the tests read.
type question struct {
	Identity                 struct{ Subject string }
	Service, Source, Account string
}

// engine is a policy engine whose policy can be replaced. A policy returns the result, or nil for an error.
type engine struct {
	url    string
	policy atomic.Pointer[func(question) any]
}

func startEngine(t *testing.T) *engine {
	e := &engine{}
	e.use(func(question) any { return true })

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Input question }
		_ = json.NewDecoder(r.Body).Decode(&body) // an empty question fails the test elsewhere

		result := (*e.policy.Load())(body.Input)
		if result == nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"result": result})
	}))
	t.Cleanup(server.Close)
	e.url = server.URL + "/v1/data/allow"
	return e
}

func (e *engine) use(policy func(question) any) { e.policy.Store(&policy) }
