// SPDX-License-Identifier: Apache-2.0

//go:build linux

package forward

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const patience = 30 * time.Second

// newTrail returns a Config with an empty trail, and a function that adds records with the given messages.
func newTrail(t *testing.T) (Config, func(messages ...string)) {
	c := Config{Trail: t.TempDir(), State: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	w, err := trail.Open(trail.Config{Dir: c.Trail, Keep: time.Hour, MaxSize: 1 << 30, GID: os.Getegid()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Close() })
	return c, func(messages ...string) {
		t.Helper()
		for _, m := range messages {
			record, err := json.Marshal(api.AuditRecord{Time: time.Now(), Node: "gw-1", Action: api.AuditEnd, Message: m})
			if err := errors.Join(err, w.Append(false, record)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func awaitPosition(t *testing.T, c Config, receiver, want string) {
	t.Helper()
	kit.Eventually(t, "position "+want, func() bool {
		text, _ := os.ReadFile(filepath.Join(c.State, "audit-"+receiver+".position")) // empty after an error
		return string(text) == want+"\n"
	})
}

// acceptMessage accepts a connection, checks its first message, and returns the connection.
func acceptMessage(t *testing.T, l net.Listener, want string) net.Conn {
	t.Helper()
	_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(patience)) // Accept fails, too
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(patience)) // the read fails, too
	if text, err := bufio.NewReader(conn).ReadString('}'); err != nil || !strings.Contains(text, want) {
		t.Fatalf("got %q, %v, want %s", text, err, want)
	}
	return conn
}

func TestSyslogLosesNothingWhenTheServerCloses(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, add := newTrail(t)
	c.Syslog = "tcp://" + l.Addr().String()
	run(t, c)
	for i, message := range []string{"first", "second", "third"} {
		add(message)
		conn := acceptMessage(t, l, message)
		awaitPosition(t, c, "syslog", fmt.Sprint(i+1))
		conn.Close()
	}
}

// A server that closes at once, such as a load balancer without a backend, has not got the records.
func TestSyslogServerThatReadsNothing(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, add := newTrail(t)
	c.Syslog = "tcp://" + l.Addr().String()
	run(t, c)
	add("first")
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	acceptMessage(t, l, "first")
}

// A new receiver gets the records from its first start on, each once, also those that waited when the agent stopped.
func TestRestartGoesOnFromTheStoredPosition(t *testing.T) {
	var mu sync.Mutex // guards got and down
	got, down := "", false
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		var records []api.AuditRecord
		if down || json.NewDecoder(r.Body).Decode(&records) != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		for _, record := range records {
			got += record.Message
		}
	}))
	defer server.Close()
	setDown := func(to bool) { mu.Lock(); down = to; mu.Unlock() }
	c, add := newTrail(t)
	c.Webhook.URL = server.URL
	add("old")
	t.Run("first start", func(t *testing.T) {
		f := run(t, c)
		add("a")
		awaitPosition(t, c, "webhook", "2")
		setDown(true)
		add("b", "c")
		kit.Eventually(t, "a problem", func() bool { return f.Health() != nil && strings.Contains(f.Health().Error(), "2 wait") })
	})
	add("d")
	setDown(false)
	run(t, c)
	awaitPosition(t, c, "webhook", "5")
	mu.Lock()
	defer mu.Unlock()
	if got != "abcd" {
		t.Errorf("got %q", got)
	}
}

const rsyslogConfig = `global(workDirectory="DIR" defaultNetstreamDriver="ossl" defaultNetstreamDriverCAFile="DIR/cert.pem"
  defaultNetstreamDriverCertFile="DIR/cert.pem" defaultNetstreamDriverKeyFile="DIR/key.pem")
module(load="imtcp" streamDriver.name="ossl" streamDriver.mode="1" streamDriver.authMode="anon")
input(type="imtcp" address="127.0.0.1" port="PORT")
template(name="fields" type="string" string="%syslogfacility% %hostname% %app-name% %msgid% %msg%\n")
action(type="omfile" file="DIR/messages" template="fields")
`

// setUpRsyslog returns the directory and the certificate of an rsyslog with TLS.
func setUpRsyslog(t *testing.T, port int) (dir string, ca []byte) {
	server := httptest.NewTLSServer(nil) // it has a certificate for 127.0.0.1
	server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	dir, ca = t.TempDir(), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for name, content := range map[string][]byte{
		"cert.pem": ca, "key.pem": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
		"rsyslog.conf": []byte(strings.NewReplacer("DIR", dir, "PORT", fmt.Sprint(port)).Replace(rsyslogConfig)),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir, ca
}

// A real rsyslog understands the messages over TLS, and misses none when it restarts.
func TestRsyslogOverTLS(t *testing.T) {
	kit.Extra(t)
	program, port := peers.Find(t, "/usr/sbin/rsyslogd"), peers.FreePort(t)
	if driver, _ := filepath.Glob("/usr/lib/*/rsyslog/lmnsd_ossl.so"); len(driver) == 0 { // the pattern is valid
		kit.Unavailable(t, "rsyslog has no driver for OpenSSL: run make setup")
	}
	c, add := newTrail(t)
	dir, ca := setUpRsyslog(t, port)
	address := fmt.Sprintf("127.0.0.1:%d", port)
	c.Syslog, c.SyslogCA = "tls://"+address, ca
	run(t, c)
	for i, message := range []string{"first", "after the restart"} {
		t.Run(message, func(t *testing.T) {
			server := peers.Start(t, exec.Command(program, "-n", "-f", dir+"/rsyslog.conf", "-i", "NONE"))
			server.WaitDial(t, address)
			add(message)
			kit.Eventually(t, "the message", func() bool {
				text, _ := os.ReadFile(dir + "/messages") // empty until the first one
				return strings.Contains(string(text), `13 gw-1 curfew end {"time":`) &&
					strings.Contains(string(text), message+`"}`+"\n")
			})
			awaitPosition(t, c, "syslog", fmt.Sprint(i+1))
		})
	}
}

func TestSyslogChecksTheCertificate(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = slog.NewLogLogger(slog.NewTextHandler(io.Discard, nil), 0)
	server.StartTLS()
	defer server.Close()
	s, err := newSyslog("tls://"+server.Listener.Addr().String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := s.send(ctx, make([]api.AuditRecord, 1)); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("a server of an unknown authority: %v", err)
	}
}
