// SPDX-License-Identifier: Apache-2.0

package requests

import (
	"bufio"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestUpstreamIsCheckedByItsAuthority(t *testing.T) {
	t.Parallel()
	kit.SkipIfShort(t, "needs root, for an agent")
	app := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer app.Close()

	ca := filepath.Join(t.TempDir(), "ca.pem")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: app.Certificate().Raw})
	kit.Check(t, os.WriteFile(ca, certificate, 0o644))
	stranger := selfsigned.NewAuthority(t).File("ca.pem")

	services := []struct {
		name, protocol, ca string
		caOnly             bool
		advice             string // in "curfew status"; empty: the request works
	}{
		{"web", "http", ca, true, ""},
		{"tcp", "tcp", ca, true, ""},
		{"by-name", "http", ca, false, "set upstream_tls.server_name"},
		{"stranger", "http", stranger, true, "set upstream_tls.ca to"},
	}
	config := harness.Config{Extra: harness.SlowHandshakes}
	for _, s := range services {
		host := ""
		if s.protocol == "http" {
			host = "host: " + s.name + ".curfew.test, "
		}
		config.Services += fmt.Sprintf("  - {name: %s, protocol: %s, %supstream: %q, allow: 'true',\n"+
			"     upstream_tls: {ca: %q, server_name: other.test, ca_only: %t}}\n",
			s.name, s.protocol, host, app.Listener.Addr(), s.ca, s.caOnly)
	}
	agent := harness.Start(t, config)
	_, keys := agent.CreateSession(t, "alice", time.Hour)

	for _, s := range services {
		t.Run(s.name, func(t *testing.T) {
			host := s.name + ".curfew.test"
			conn := agent.Dial(t, keys, host)

			_ = conn.SetDeadline(time.Now().Add(harness.Timeout)) // fails on a closed socket only
			fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", host)
			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil || (response.StatusCode == http.StatusOK) != (s.advice == "") {
				t.Fatalf("got %+v, %v", response, err)
			}

			kit.Eventually(t, "the advice "+s.advice, func() bool {
				return strings.Contains(agent.Curfew(t, "status").Stdout, s.advice)
			})
		})
	}
}
