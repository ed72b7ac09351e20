// SPDX-License-Identifier: Apache-2.0

package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/crypto/ssh"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// A server is behind a service.
type server interface {
	// open logs in over conn. It fails if conn leads to another server.
	open(conn net.Conn) (*connection, error)
}

// A connection is a user's login at a server.
type connection struct {
	net.Conn
	label  string
	ping   func() error // gets an answer from the server
	isSeen func() bool  // asks the server directly whether it still has the login
	occupy func() error // starts work that outlasts the connection; may be nil
}

// state pings the server. It goes by the clock, because the SSH library reports a timeout as the end of the stream.
func (c *connection) state() probe.State {
	deadline := time.Now().Add(*patience)
	_ = c.SetDeadline(deadline) // if the connection has ended, the ping fails

	switch {
	case c.ping() == nil:
		return probe.Works
	case time.Now().After(deadline):
		return probe.Hangs
	}
	return probe.Ended
}

type postgresServer struct {
	site    *site
	address string
	admin   *pgconn.PgConn // a direct connection
}

func (s *site) startPostgres() *postgresServer {
	p := &postgresServer{site: s}
	s.check(s.net.Switch.Do(func() error {
		p.address = peers.PostgresAt(s.t, s.net.SwitchAddr())
		return nil
	}))

	direct, err := s.net.Switch.Dial("", p.address, harness.Timeout)
	s.check(err)
	s.t.Cleanup(func() { _ = direct.Close() })
	p.admin, err = logInToPostgres(direct)
	s.check(err)
	return p
}

func logInToPostgres(conn net.Conn) (*pgconn.PgConn, error) {
	config, err := pgconn.ParseConfig("host=127.0.0.1 user=postgres dbname=postgres sslmode=disable")
	if err != nil {
		return nil, err
	}
	config.DialFunc = dialOnce(conn)
	return pgconn.ConnectConfig(context.Background(), config)
}

// dialOnce returns a dial function that has only one connection to give.
func dialOnce(conn net.Conn) func(context.Context, string, string) (net.Conn, error) {
	var used atomic.Bool
	return func(context.Context, string, string) (net.Conn, error) {
		if used.Swap(true) {
			return nil, net.ErrClosed
		}
		return conn, nil
	}
}

func (p *postgresServer) open(conn net.Conn) (*connection, error) {
	ctx := context.Background() // conn has a deadline
	client, err := logInToPostgres(conn)
	if err != nil {
		return nil, err
	}
	answer, err := client.Exec(ctx, "SELECT pg_backend_pid()").ReadAll()
	if err != nil {
		return nil, err
	}

	backend := "pid = " + string(answer[0].Rows[0][0])
	var running *pgconn.MultiResultReader // while it is open, pgconn refuses a ping by itself
	return &connection{
		Conn: conn,
		ping: func() error {
			if running != nil {
				_ = running.Close() // a cancel alone leaves the connection open
			}
			return client.Ping(ctx)
		},
		isSeen: func() bool { return p.lists(backend) },
		occupy: func() error {
			running = client.Exec(ctx, "SELECT pg_sleep(3600)") // does not wait for the answer
			return retry(func() error {
				return unless(p.lists(backend+" AND wait_event = 'PgSleep'"), "the statement does not run")
			})
		},
	}, nil
}

func (p *postgresServer) lists(condition string) bool {
	answer, err := p.admin.Exec(p.site.t.Context(), "SELECT 1 FROM pg_stat_activity WHERE "+condition).ReadAll()
	p.site.check(err)
	return len(answer[0].Rows) > 0
}

// sshServer is an sshd on a machine's loopback. Only this one accepts its client key.
type sshServer struct {
	*peers.SSH
	machine *machine
	key     ssh.Signer
}

func startSSH(m *machine) *sshServer {
	d := &sshServer{machine: m}
	m.do(func() { d.SSH = peers.OpenSSH(m.site.t) })

	key, err := ssh.ParsePrivateKey([]byte(m.site.read(d.Key)))
	m.site.check(err)
	d.key = key
	return d
}

func (d *sshServer) open(conn net.Conn) (*connection, error) {
	transport, channels, requests, err := ssh.NewClientConn(conn, "", &ssh.ClientConfig{
		User: "root", Auth: []ssh.AuthMethod{ssh.PublicKeys(d.key)}, HostKeyCallback: ssh.InsecureIgnoreHostKey()})
	if err != nil && strings.Contains(err.Error(), "unable to authenticate") {
		return nil, fmt.Errorf("%w than that of %s", errOtherServer, d.machine.name)
	}
	if err != nil {
		return nil, err
	}

	client := ssh.NewClient(transport, channels, requests)
	session, err := client.NewSession()
	if err != nil {
		return nil, err
	}
	ends, err := session.Output("echo $SSH_CLIENT")
	if err != nil {
		return nil, err
	}
	var from, to int
	if _, err := fmt.Sscan(string(ends), new(string), &from, &to); err != nil {
		return nil, err
	}

	sockets := fmt.Sprintf("/proc/%d/net/tcp", d.machine.holder)
	established := regexp.MustCompile(fmt.Sprintf(`:%04X \w+:%04X 01 `, to, from))
	return &connection{
		Conn: conn,
		ping: func() error {
			_, _, err := client.SendRequest("keepalive@openssh.com", true, nil)
			return err
		},
		isSeen: func() bool { return established.MatchString(d.machine.site.read(sockets)) },
	}, nil
}

var errOtherServer = errors.New("it leads to another server")

// feedServer is a web application whose websockets echo.
type feedServer struct {
	address string
	opened  int      // gives each websocket its own path
	live    sync.Map // the paths of the open ones
}

func (s *site) startFeed() *feedServer {
	f := &feedServer{address: s.net.SwitchAddr() + ":8080"}
	listener, err := s.net.Switch.Listen(f.address)
	s.check(err)
	s.serveHTTP(listener, f)
	return f
}

func (f *feedServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.live.Store(r.URL.Path, true)
	defer f.live.Delete(r.URL.Path)

	ws, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has answered
	}
	defer ws.CloseNow()

	stream := websocket.NetConn(r.Context(), ws, websocket.MessageText)
	_, _ = io.Copy(stream, stream) // until the connection ends
}

func (f *feedServer) open(conn net.Conn) (*connection, error) {
	f.opened++
	path := fmt.Sprint("/", f.opened)

	ctx := context.Background() // conn has a deadline
	client := &http.Client{Transport: &http.Transport{DialContext: dialOnce(conn)}}
	ws, _, err := websocket.Dial(ctx, "ws://127.0.0.1"+path, &websocket.DialOptions{HTTPClient: client})
	if err != nil {
		return nil, err
	}

	return &connection{
		Conn: conn,
		ping: func() error {
			if err := ws.Write(ctx, websocket.MessageText, []byte("ping")); err != nil {
				return err
			}
			_, _, err := ws.Read(ctx)
			return err
		},
		isSeen: func() bool {
			_, found := f.live.Load(path)
			return found
		},
	}, nil
}

// serveHTTP serves until the end of the test.
func (s *site) serveHTTP(listener net.Listener, handler http.Handler) {
	server := &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0),
		BaseContext: func(net.Listener) context.Context { return s.t.Context() }}

	var running sync.WaitGroup
	running.Go(func() { _ = server.Serve(listener) }) // until Close
	s.t.Cleanup(func() {
		_ = server.Close()
		running.Wait()
	})
}
