// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// received collects what servers get. It is safe for concurrent use.
type received struct {
	mu   sync.Mutex
	text strings.Builder
}

func (r *received) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.Write(p)
}

func (r *received) await(t *testing.T, want string) {
	t.Helper()
	harness.Eventually(t, want, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !strings.Contains(r.text.String(), want) {
			return fmt.Errorf("received only %s", &r.text)
		}
		return nil
	})
}

// serveSyslog returns the address of a server with TLS. It stops after the agents that a test starts later.
func serveSyslog(t *testing.T, config *tls.Config, into io.Writer) net.Addr {
	l := kit.Must(tls.Listen("tcp", "127.0.0.1:0", config))(t)

	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	t.Cleanup(func() { l.Close() })
	serving.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer c.Close()
				_, _ = io.Copy(into, c) // the agent may refuse the certificate
			})
		}
	})
	return l.Addr()
}

// The receivers have new certificates, so the agent reaches neither until a reload gives it the new authority.
func TestReloadRenewsTheFilesOfAuditReceivers(t *testing.T) {
	t.Parallel()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	token := filepath.Join(t.TempDir(), "token")
	write := func(path string, content []byte) {
		kit.Check(t, os.WriteFile(path, content, 0o600))
	}
	trust := func(c tls.Certificate) {
		write(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]}))
	}

	var webhook, syslog received
	hook := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(&webhook, r.Header.Get("Authorization"))
	}))
	t.Cleanup(hook.Close)
	renewed := hook.TLS.Certificates[0]
	address := serveSyslog(t, &tls.Config{Certificates: []tls.Certificate{renewed}}, &syslog)

	trust(selfsigned.Certificate(t, "127.0.0.1"))
	write(token, []byte("first-token"))
	r := newRig(t, fmt.Sprintf("audit: {syslog: 'tls://%s', syslog_ca_file: %s, webhook: {url: '%s', token_file: %s, ca_file: %[2]s}}\n",
		address, ca, hook.URL, token))
	r.CreateSession(t, "alice", time.Hour)
	r.WaitLog(t, "audit records not delivered")

	trust(renewed)
	write(token, []byte("second-token"))
	r.Reload(t)
	webhook.await(t, "Bearer second-token")
	syslog.await(t, "alice")
}
