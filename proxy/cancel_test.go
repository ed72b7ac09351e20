// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/test/kit"
)

const (
	pgStartup = "\x00\x00\x00\x10\x00\x03\x00\x00user\x00a\x00\x00"
	pgKey     = "\x00\x00\x12\x34secret12"
	pgCancel  = "\x00\x00\x00\x14\x04\xd2\x16\x2e" // before a key of that length
)

var (
	pgReady     = pgMessage('Z', "I")
	pgWelcome   = pgMessage('R', "\x00\x00\x00\x00") + pgMessage('K', pgKey) + pgReady
	tlsVersions = map[string]uint16{"flow": tls.VersionTLS13, "pumps": tls.VersionTLS12}
)

// pgServer answers each query with its text. For one that begins with "slow", it only sends a notice.
type pgServer struct {
	events chan string                 // slow queries, "cancel" with the key, and "end"
	deaf   atomic.Bool                 // it does not finish cancel requests
	busy   atomic.Pointer[net.TCPConn] // has the slow query

	finishes atomic.Bool // that query is faster than its cancel
}

func (s *pgServer) serve(c *net.TCPConn) {
	read := func(header int) (string, bool) {
		b := make([]byte, header)
		if _, err := io.ReadFull(c, b); err != nil {
			return "", false
		}
		b = make([]byte, binary.BigEndian.Uint32(b[header-4:])-4)
		_, err := io.ReadFull(c, b)
		return string(b), err == nil
	}
	first, ok := read(4)
	if key, cancel := strings.CutPrefix(first, pgCancel[4:]); cancel {
		if s.events <- "cancel " + key; s.deaf.Load() {
			_, _ = io.Copy(io.Discard, c)
		} else {
			s.answerCancel()
		}
		return
	} else if !ok {
		return
	}
	_, _ = io.WriteString(c, pgWelcome)
	for query, ok := read(5); ok; query, ok = read(5) {
		if strings.HasPrefix(query, "slow") {
			s.busy.Store(c)
			s.events <- query // first, because the client's reaction to the notice is the next event
			_, _ = io.WriteString(c, pgMessage('N', ""))
		} else {
			_, _ = io.WriteString(c, pgMessage('C', query)+pgReady)
		}
	}
	s.events <- "end"
}

func (s *pgServer) want(t *testing.T, events ...string) {
	t.Helper()
	for _, want := range events {
		select {
		case got := <-s.events:
			if got != want {
				t.Fatalf("the server sees %q, want %q", got, want)
			}
		case <-time.After(patience):
			t.Fatalf("the server never sees %q", want)
		}
	}
}

func pgRig(t *testing.T, change func(*Service)) (*rig, *pgServer) {
	server := &pgServer{events: make(chan string, 100)}
	s := Service{Name: "db", Protocol: ProtocolPostgres, TLS12: true}
	change(&s)
	withHeader := s.Upstream.ProxyProtocol
	s.Upstream.Address = upstream(t, func(c *net.TCPConn) {
		if header := make([]byte, 16); withHeader {
			_, _ = io.ReadFull(c, header)
			_, _ = io.CopyN(io.Discard, c, int64(binary.BigEndian.Uint16(header[14:])))
		}
		server.serve(c)
	})
	return newRig(t, func(r *rig, c *Config) {
		s.Listen = []string{r.addr("db")}
		c.Services = []Service{s}
	}), server
}

func exchange(t *testing.T, c net.Conn, request, want string) {
	t.Helper()
	_, _ = io.WriteString(c, request) // the read fails, too
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("the client reads %q, %v, want %q", got, err, want)
	}
}

func pgLogIn(t *testing.T, c net.Conn) { t.Helper(); exchange(t, c, pgStartup, pgWelcome) }

// slowPipeline starts a statement that has sent a notice, with another one behind it.
func slowPipeline(t *testing.T, c net.Conn, server *pgServer) {
	t.Helper()
	pgLogIn(t, c)
	exchange(t, c, pgMessage('Q', "slow")+pgMessage('Q', "slow too"), pgMessage('N', ""))
	server.want(t, "slow")
}

// kill ends the only connection as the terminator does.
func (r *rig) kill() session.Statements {
	r.t.Helper()
	_, relayed, _ := r.events()
	result := make(chan session.Statements, 1)
	if n := relayed[0].Connection.Relay.(session.Canceller).Cancel(func(s session.Statements) { result <- s }); n != 1 {
		r.t.Fatalf("%d statements run", n)
	}
	if !r.told() {
		r.t.Error("the client was not told")
	}
	return <-result
}

func TestCancelComesBeforeTheDisconnect(t *testing.T) {
	for name, version := range tlsVersions {
		t.Run(name, func(t *testing.T) {
			noLeaks(t)
			r, server := pgRig(t, func(s *Service) { s.Upstream.ProxyProtocol = true })
			slowPipeline(t, r.dialVersion("db", version), server)
			if got := r.kill(); got != (session.Statements{Cancelled: 1}) {
				t.Errorf("%+v", got)
			}
			server.want(t, "cancel "+pgKey, "end")
		})
	}
}

func TestUnconfirmedCancelIsReported(t *testing.T) {
	noLeaks(t)
	r, server := pgRig(t, func(s *Service) { s.Upstream.Timeout = 2 * session.CancelTimeout })
	server.deaf.Store(true)
	slowPipeline(t, r.dial("db"), server)
	if got := r.kill(); got != (session.Statements{MayRun: 1}) {
		t.Errorf("%+v", got)
	}
	server.want(t, "cancel "+pgKey, "end")
}

func TestLostResetIsReported(t *testing.T) {
	r, server := pgRig(t, func(*Service) {})
	slowPipeline(t, r.dial("db"), server)
	_, relayed, _ := r.events()
	record := relayed[0].Connection
	record.HoldUpstream = func(int) error { return syscall.ECOMM }
	taken := listenTCP(t, "127.0.0.1:0") // so the reset cannot be repeated
	defer taken.Close()
	record.SetSockets(session.Socket{}, session.Socket{Tuple: session.Tuple{Local: addrPortOf(taken.Addr())}})
	if got := r.kill(); got != (session.Statements{MayRun: 1}) {
		t.Errorf("%+v", got)
	}
}

// Otherwise a user could put a statement out of the reach of a kill.
func TestStatementOfABrokenConnectionIsCancelled(t *testing.T) {
	for name, version := range tlsVersions {
		t.Run(name, func(t *testing.T) {
			noLeaks(t)
			r, server := pgRig(t, func(*Service) {})
			c := r.dialVersion("db", version)
			pgLogIn(t, c)
			exchange(t, c, pgMessage('Q', "slow"), pgMessage('N', ""))
			_ = c.NetConn().(*net.TCPConn).SetLinger(0)
			c.NetConn().Close()
			server.want(t, "slow", "cancel "+pgKey, "end")
		})
	}
}

func TestHeldPipelineArrivesWhole(t *testing.T) {
	for name, version := range tlsVersions {
		t.Run(name, func(t *testing.T) {
			noLeaks(t)
			r, _ := pgRig(t, func(*Service) {})
			c := r.dialVersion("db", version)
			var sent, want strings.Builder
			for i := range 500 {
				text := strings.Repeat(string(rune('a'+i%26)), i*i*i%40_000)
				sent.WriteString(pgMessage('Q', text))
				want.WriteString(pgMessage('C', text) + pgReady)
			}
			go func() {
				_, _ = io.WriteString(c, pgStartup+sent.String()+pgMessage('Q', "")+pgMessage('Q', ""))
				_ = c.CloseWrite()
			}()
			want.WriteString(strings.Repeat(pgMessage('C', "")+pgReady, 2))
			if got, err := io.ReadAll(c); err != nil || string(got) != pgWelcome+want.String() {
				t.Errorf("%d bytes, %v, want %d", len(got), err, len(pgWelcome)+want.Len())
			}
		})
	}
}

func TestCancelRequests(t *testing.T) {
	r, server := pgRig(t, func(s *Service) { s.MaxConnections = 1 })
	slowPipeline(t, r.dial("db"), server)
	send := func(c net.Conn, key string) {
		defer c.Close()
		_, _ = io.WriteString(c, pgCancel+key)
		_, _ = io.Copy(io.Discard, c)
	}
	stranger := func(key string) {
		c, err := net.Dial("tcp", r.addrs["db"])
		if err != nil {
			t.Fatal(err)
		}
		send(c, key)
	}
	stranger(pgKey)
	server.want(t, "cancel "+pgKey, "slow too")
	kit.Eventually(t, "the limit for wrong keys", func() bool {
		stranger("a wrong key!")
		refused, _, _ := r.events()
		return refused[len(refused)-1].Reason == session.ReasonTooMany
	})
	send(r.dial("db"), pgKey) // the owner, although the service is full
	server.want(t, "cancel "+pgKey)
}

// fragile is a protocol that panics: in the start-up after the byte "s", and in the relay after "r".
type fragile struct{ wire.Opaque }

func (fragile) BeforeTLS(wire.Stream) error         { return nil }
func (fragile) Refuse(wire.Conn, wire.Notice) error { panic("in the refusal") }
func (fragile) Running() (int, wire.Cancel)         { panic("in the cancel") }
func (fragile) Close()                              {}

func (f fragile) Start(s *wire.Setup) (wire.Tracker, error) {
	if b, _ := s.Client.Peek(1); b[0] == 's' {
		panic("in the start-up")
	}
	server, _ := s.Dial()
	return f, s.Admit(server)
}

func (fragile) FromClient(p []byte) wire.Step {
	if p[0] == 'r' {
		panic("in the relay")
	}
	return wire.Step{Pass: len(p)}
}

func init() {
	protocolsByName["fragile"] = &protocol{handlers: forAnyService(func(*conn) wire.Handler { return fragile{} })}
}

func TestPanicEndsOneConnection(t *testing.T) {
	for name, version := range tlsVersions {
		t.Run(name, func(t *testing.T) {
			noLeaks(t)
			r := echoRig(t, func(_ *rig, c *Config) { c.Services[0].Protocol, c.Services[0].TLS12 = "fragile", true })
			other, early, late := r.dialVersion("db", version), r.dialVersion("db", version), r.dialVersion("db", version)
			exchange(t, other, "a", "a")
			exchange(t, late, "a", "a")
			for c, poison := range map[net.Conn]string{early: "s", late: "r"} {
				_, _ = io.WriteString(c, poison)
				_, _ = io.Copy(io.Discard, c)
			}
			r.wantRelease(1, session.ReasonInternal)
			refused, _, _ := r.events()
			if len(refused) != 1 || refused[0].Reason != session.ReasonInternal || !errors.Is(refused[0].Err, errPanic) {
				t.Errorf("refused: %+v", refused)
			}
			exchange(t, other, "b", "b")
		})
	}
}

func TestOldConnectionsGetTheNewPassword(t *testing.T) {
	s := Service{Name: "db", Protocol: ProtocolMySQL, CancelUser: "curfew", CancelPassword: "old"}
	r := newRig(t, func(_ *rig, c *Config) { c.Services = []Service{s} })
	old := r.proxy.routes.Load().services["db"]
	s.CancelPassword = "new"
	if err := r.proxy.Update([]Service{s}); err != nil {
		t.Fatal(err)
	}
	if _, password := old.killAccount(); password != "new" {
		t.Errorf("password %q", password)
	}
}

func TestUnreadAnswerIsIdle(t *testing.T) {
	for name, version := range tlsVersions {
		t.Run(name, func(t *testing.T) {
			r, server := pgRig(t, func(*Service) {})
			c := r.dialVersion("db", version)
			slowPipeline(t, c, server)
			_, relayed, _ := r.events()
			activity, row := &relayed[0].Connection.Activity, pgMessage('D', strings.Repeat("x", 32<<20))
			go func() { _, _ = io.WriteString(server.busy.Load(), row) }()
			kit.Eventually(t, "the answer stalls", func() bool { return !activity.Pending() })
			if _, err := io.CopyN(io.Discard, c, int64(len(row))); err != nil {
				t.Fatal(err)
			}
			kit.Eventually(t, "the statement counts again", activity.Pending)
		})
	}
}
