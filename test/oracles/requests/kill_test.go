// SPDX-License-Identifier: Apache-2.0

package requests

import (
	"bufio"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// After the answer, the proxy keeps a socket with TLS open for the rest of an upload. A kill must end that, too.
func TestKillDropsTheRestOfAnAnsweredUpload(t *testing.T) {
	const size = 256 << 10 // more than the application's socket takes, and less than the proxy's
	must := func(err error) {
		t.Helper()
		kit.Check(t, err)
	}

	unread := make(chan net.Conn, 1)
	app := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack() // HTTP/1.1 allows it
		unread <- conn
		fmt.Fprint(conn, "HTTP/1.1 204 No Content\r\n\r\n")
	}))
	defer app.Close()

	ca := filepath.Join(t.TempDir(), "ca.pem")
	must(os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: app.Certificate().Raw}), 0o644))
	agent := harness.Start(t, harness.Config{Extra: harness.SlowHandshakes, Services: fmt.Sprintf(
		"  - {name: app, protocol: http, host: %s, upstream: %q, upstream_tls: {ca: %q}, allow: 'true'}\n",
		host, app.Listener.Addr(), ca)})
	_, keys := agent.CreateSession(t, "alice", time.Hour)

	browser, err := tls.Dial("tcp", agent.Gateway, keys.TLS(t, host, "http/1.1"))
	must(err)
	defer browser.Close()
	must(browser.SetDeadline(time.Now().Add(harness.Timeout)))
	fmt.Fprintf(browser, "POST / HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s",
		host, size, strings.Repeat("x", size))

	response, err := http.ReadResponse(bufio.NewReader(browser), nil)
	must(err)
	if response.StatusCode != http.StatusNoContent {
		t.Fatalf("the browser has got %s", response.Status)
	}
	server := <-unread
	defer server.Close()

	browser.Close()
	agent.MustCurfew(t, "kill", "--subject", "alice")

	must(server.SetDeadline(time.Now().Add(harness.Timeout)))
	if n, err := io.Copy(io.Discard, server); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the application has read %d bytes and the error %v, want a reset", n, err)
	}
}
