// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"context"
	"crypto/tls"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// A server speaks first, and its greeting has its version, its capabilities and the ID of the connection. On a
// service's own port, a client needs that before it shows its certificate. So the proxy opens a spare connection for a
// stranger, who sees the greeting and can send nothing on it. A client that turns out to be authorised goes on with it.
//
// Without a spare, the client gets a copy of the last greeting with an alias for an ID: see tracker.translateKill.
const (
	// maxSpares limits the connections that strangers can make the proxy hold at a server.
	maxSpares = 8
	// spareLife is how long a spare waits for its client. It is less than the server's connect_timeout.
	spareLife = 4 * time.Second
	// spareTimeout is how long a client waits for a spare.
	spareTimeout = time.Second
	// firstTimeout takes its place for the first attempt, because fallbackGreeting is only a guess.
	firstTimeout = 4 * time.Second
	// firstAlias is far from the IDs of a server. All aliases fit into Java's int.
	firstAlias = 1 << 30
)

// Config of a Service.
type Config struct {
	// TLS is for the server; nil: TLS is optional, and the certificate isn't checked.
	TLS *tls.Config
	// NamesUser says that each connection begins with a header that names its user. So no client can use a spare.
	NamesUser bool
	// HasCancelAs says that the service has cancel_as. Without it, only the statements of connections with an
	// account can be cancelled.
	HasCancelAs bool
	// KillProcedure is what the user of wire.Server.Canceller calls in place of KILL.
	KillProcedure string
	// Before is the Service that this one replaces after a reload, or nil.
	Before *Service
}

// Service has what the connections to one server share. It is safe for concurrent use.
type Service struct {
	cfg   Config
	trust *trust

	tried    context.Context // done when the server has greeted once, or a spare has failed
	setTried func()

	mu       sync.Mutex
	last     *greeting             // nil until the server has answered
	spares   int                   // all, also those that are being opened or abandoned
	unused   []*spare              // those whose clients have gone
	changing int                   // COM_CHANGE_USER exchanges under way
	broken   int                   // those that were interrupted or malformed, since the last login
	killers  map[killerKey]*killer // by the identity of the server, and the user

	failedHandshakes int // since the last login; see maxFailedHandshakes
}

// NewService returns a Service. It opens no connection.
func NewService(c Config) *Service {
	s := &Service{cfg: c, trust: newTrust(), killers: map[killerKey]*killer{}}
	s.tried, s.setTried = context.WithCancel(context.Background())
	if c.Before != nil { // the server's count of errors goes on
		s.trust, s.cfg.Before = c.Before.trust, nil
		s.trust.tryAgain()
	}
	return s
}

type spare struct {
	*server
	opened time.Time
	expiry *time.Timer // the spare belongs to the client that stops it
}

// greetStranger returns a greeting, and the spare that it is from, or nil.
func (s *Service) greetStranger(dial func(context.Context) (wire.Conn, error)) (greeting, *spare) {
	timeout := spareTimeout
	if s.tried.Err() == nil {
		timeout = firstTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	sp, mayOpen := s.reserveSpare()
	if mayOpen {
		opened := make(chan *spare)
		go func() { // a slow server must not see an interrupted login
			sp := s.openSpare(ctx, dial)
			select {
			case opened <- sp:
			case <-ctx.Done():
			}
		}()
		select {
		case sp = <-opened:
		case <-ctx.Done():
		}
	} else {
		select {
		case <-s.tried.Done(): // by the spare of another client
		case <-ctx.Done():
		}
	}

	if sp != nil && !s.cfg.NamesUser {
		return sp.greeting, sp
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g := fallbackGreeting
	if s.last != nil {
		g = *s.last
	}
	g.id, g.salt = firstAlias+rand.Uint32N(firstAlias), newSalt()
	return g, nil
}

// reserveSpare returns an unused spare, or whether the caller may open one.
func (s *Service) reserveSpare() (_ *spare, mayOpen bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unused = slices.DeleteFunc(s.unused, func(sp *spare) bool { return time.Since(sp.opened) > spareLife/2 })
	if n := len(s.unused); n > 0 {
		sp := s.unused[n-1]
		s.unused = s.unused[:n-1]
		return sp, false
	}
	if s.spares == maxSpares || s.cfg.NamesUser && s.last != nil {
		return nil, false
	}
	s.spares++
	return nil, true
}

// openSpare returns nil if the server does not greet. An authorised client learns why from its own attempt.
func (s *Service) openSpare(ctx context.Context, dial func(context.Context) (wire.Conn, error)) *spare {
	var srv *server
	conn, err := dial(ctx)
	if err == nil {
		srv, err = s.greeted(conn, serverTimeout)
	}
	if err != nil {
		s.setTried()
		time.AfterFunc(spareTimeout, s.spareGone) // strangers must not flood a server that is full
		return nil
	}
	return &spare{server: srv, opened: time.Now(), expiry: time.AfterFunc(spareLife, func() {
		srv.abandon(s.cfg.TLS != nil)
		s.spareGone()
	})}
}

// greeted reads the greeting on a new connection, and remembers it.
func (s *Service) greeted(conn wire.Conn, timeout time.Duration) (*server, error) {
	srv, err := readGreeting(conn, timeout)
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.last = new(srv.greeting)
		s.setTried()
	}
	return srv, err
}

// claim returns the connection of a spare, or nil if that is nil or has expired.
func (s *Service) claim(sp *spare) *server {
	if sp == nil || !sp.expiry.Stop() {
		return nil
	}
	s.spareGone()
	return sp.server
}

// putBack offers a spare to the next client.
func (s *Service) putBack(sp *spare) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unused = append(s.unused, sp)
}

func (s *Service) spareGone() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spares--
}

// maxChanges is half of the default of max_connect_errors. The proxy cannot finish a COM_CHANGE_USER for a client whose
// session has ended, so it limits how many can be interrupted between two logins. A login clears the server's count.
const maxChanges = 50

// beginChange reports whether a COM_CHANGE_USER may begin. If so, the caller must call endChange.
func (s *Service) beginChange() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changing+s.broken >= maxChanges {
		return false
	}
	s.changing++
	return true
}

func (s *Service) endChange(ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changing--; !ok {
		s.broken++
	}
}

func (s *Service) loginSucceeded() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broken = 0
	s.failedHandshakes = 0
}
