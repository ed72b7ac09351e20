// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Priorities of syslog: the facility is 13, log audit (RFC 5424, section 6.2.1).
const (
	priorityInfo    = 13*8 + 6
	priorityWarning = 13*8 + 4
)

// maxDatagram is where messages are cut without TCP (RFC 5424, section 6.1). The kernel refuses longer ones, which would hold up all others.
const maxDatagram = 65_000

const (
	tlsPort = "6514" // RFC 5425, section 4.1
	// settleTime is how long a server has to close the connection on a batch, before the batch counts as delivered.
	settleTime = 50 * time.Millisecond
)

// syslog sends records as messages of RFC 5424. Over TCP and TLS, each begins with its length (RFC 6587, section 3.4.1;
// RFC 5425, section 4.3).
type syslog struct {
	madeFrom         settings
	network, address string
	tls              *tls.Config // nil: no TLS

	socket net.Conn // nil: not connected
	conn   net.Conn // socket, or TLS on it
}

func newSyslog(to string, ca []byte) (*syslog, error) {
	u, err := url.Parse(to)
	if err != nil {
		return nil, fmt.Errorf("syslog: %w", err)
	}
	s := &syslog{network: u.Scheme, address: u.Host}
	s.madeFrom = settings{kind: "syslog", address: to, ca: string(ca)}
	switch u.Scheme {
	case "tcp", "udp":
	case "tls":
		s.network, s.address = "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), tlsPort))
		s.tls = &tls.Config{ServerName: u.Hostname(), MinVersion: tls.VersionTLS12}
		if len(ca) > 0 {
			s.tls.RootCAs = x509.NewCertPool()
			if !s.tls.RootCAs.AppendCertsFromPEM(ca) {
				return nil, errors.New("syslog: the CA file contains no PEM certificate")
			}
		}
	case "unix":
		s.network, s.address = "unixgram", u.Path
	default:
		return nil, fmt.Errorf("syslog: %q: expected tls://, tcp://, udp://, or unix://", to)
	}
	return s, nil
}

func (s *syslog) settings() settings { return s.madeFrom }

func (s *syslog) String() string { return "syslog at " + s.address }

// send uses the last connection. If the server has closed that, send repeats the records on a new one.
func (s *syslog) send(ctx context.Context, records []api.AuditRecord) error {
	if s.socket != nil {
		if open, err := s.write(ctx, records); open && err == nil {
			return nil
		}
		s.close()
	}
	open, err := false, s.connect(ctx)
	if err == nil {
		open, err = s.write(ctx, records)
	}
	if !open || err != nil {
		s.close()
	}
	return err
}

func (s *syslog) connect(ctx context.Context) (err error) {
	var d net.Dialer
	if s.socket, err = d.DialContext(ctx, s.network, s.address); err != nil {
		return err
	}
	if s.conn = s.socket; s.tls == nil {
		return nil
	}
	conn := tls.Client(s.socket, s.tls)
	s.conn = conn
	return conn.HandshakeContext(ctx)
}

func (s *syslog) close() {
	if s.socket != nil {
		_ = s.conn.Close() // nothing depends on it: a batch was confirmed before, or is sent again
		s.socket, s.conn = nil, nil
	}
}

// write sends records, and reports whether the connection is still open afterwards.
func (s *syslog) write(ctx context.Context, records []api.AuditRecord) (open bool, err error) {
	socket := s.socket
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })() // ends a write or a read that waits
	for _, r := range records {
		if _, err := s.conn.Write(s.message(&r)); err != nil {
			return false, cmp.Or(ctx.Err(), err)
		}
	}
	if tcp, ok := socket.(*net.TCPConn); ok {
		return s.confirm(ctx, tcp)
	}
	return true, nil
}

// confirm waits until the server's host has acknowledged all bytes. Syslog has no acknowledgements of its own, and a
// write succeeds even if the server has closed the connection.
func (s *syslog) confirm(ctx context.Context, tcp *net.TCPConn) (open bool, err error) {
	for {
		_ = s.conn.SetReadDeadline(time.Now().Add(settleTime)) // the read fails, too
		_, err := io.Copy(io.Discard, s.conn)
		if open = errors.Is(err, os.ErrDeadlineExceeded); !open && err != nil {
			return false, cmp.Or(ctx.Err(), err)
		}
		if !open && !wait.For(ctx, settleTime) { // a reset may follow the server's close
			return false, ctx.Err()
		}
		if done, err := acknowledged(tcp); done || err != nil {
			return open, err
		}
	}
}

func (s *syslog) message(r *api.AuditRecord) []byte {
	priority := priorityInfo
	if r.Action == api.AuditKill || r.Action == api.AuditLock || r.Action == api.AuditKeep || r.Action == api.AuditRefusal {
		priority = priorityWarning
	}
	text, err := json.Marshal(r)
	if err != nil {
		panic(err) // all types have a JSON form
	}
	m := fmt.Appendf(nil, "<%d>1 %s %s curfew %d %s - %s", priority, r.Time.UTC().Format("2006-01-02T15:04:05.000000Z07:00"), r.Node, os.Getpid(), r.Action, text)
	if s.network == "tcp" {
		return append(fmt.Appendf(nil, "%d ", len(m)), m...)
	}
	return m[:min(len(m), maxDatagram)]
}
