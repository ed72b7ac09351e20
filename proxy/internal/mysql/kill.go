// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// victim names a connection for KILL.
type victim struct {
	id      uint32
	server  string // the result of identityQuery, or ""
	withTLS bool
	since   time.Time
	account func(context.Context) (*wire.Account, error) // Handler.OwnAccount; nil if the user has logged in
}

const (
	// maxKillAttempts is how many connections may reach other servers behind the same address.
	maxKillAttempts = 12
	// fullPause is the pause before another login at a full server.
	fullPause = 50 * time.Millisecond

	tooManyConnections = 1040
	noSuchThread       = 1094
)

var (
	errNoAccount   = errors.New("MySQL needs an account for KILL: add cancel_as to the service")
	errUnknown     = errors.New("the server has not said which one it is")
	errOtherServer = errors.New("the address of the upstream leads to another server")
)

// Running implements wire.Tracker. KILL CONNECTION also stops the statements that wait behind the running one.
func (t *tracker) Running() (int, wire.Cancel) {
	n := t.statements()
	switch {
	case t.lost:
		return max(n, 1), wire.Unsure(t.cancel(n))
	case n == 0:
		return 0, nil
	}
	return n, t.cancel(n)
}

// statements counts those in the queue.
func (t *tracker) statements() (n int) {
	for i := range t.count {
		if code := t.queue[(t.head+i)%maxPipeline].code; responseTo(code) == resultStart || code == comStmtFetch {
			n++
		}
	}
	return n
}

// canKill reports whether there is an account for KILL. Each account may end its own connections.
func (t *tracker) canKill() bool { return t.service.cfg.KillAccount != nil || t.hasAccount() }

// cancel returns the function that stops the n statements of the connection.
func (t *tracker) cancel(n int) wire.Cancel {
	switch {
	case !t.canKill():
		return wire.CannotCancel(errNoAccount)
	case t.victim.server == "":
		return wire.CannotCancel(errUnknown)
	}
	return func(ctx context.Context, s wire.Server) (int, error) {
		err := t.service.kill(ctx, s, t.victim)
		if errorNumber(err) == noSuchThread {
			return 0, nil
		}
		return n, err
	}
}

// errorNumber returns the number of a server's error, and 0 for all others.
func errorNumber(err error) uint16 {
	if e, ok := errors.AsType[*driver.MySQLError](err); ok {
		return e.Number
	}
	return 0
}

// killer is the login that all cancels at one server share while they are under way. A full server has only one place
// for an administrator.
type killer struct {
	users int // guarded by Service.mu

	turn    sync.Mutex // held during a cancel, which has a deadline
	db      *sql.DB    // nil without a login
	conn    *sql.Conn
	started time.Time // the server has run since then at least
}

type killerKey struct{ server, user string }

// kill ends a connection on its own server. On another one, its ID would name somebody else's connection.
// It tries the service's account for that, and then the connection's own.
func (s *Service) kill(ctx context.Context, at wire.Server, v victim) (err error) {
	if s.cfg.KillAccount != nil {
		user, password := s.cfg.KillAccount()
		err = s.killAs(ctx, &wire.Account{Name: user, Password: password}, at, v)
		if err == nil || errorNumber(err) == noSuchThread || v.account == nil {
			return err
		}
	}
	own, err := v.account(ctx)
	if err != nil {
		return err
	}
	return s.killAs(ctx, own, at, v)
}

func (s *Service) killAs(ctx context.Context, a *wire.Account, at wire.Server, v victim) error {
	key := killerKey{v.server, a.Name}
	k := s.useKiller(key)
	defer s.releaseKiller(key, k)
	k.turn.Lock()
	defer k.turn.Unlock()
	for k.db == nil {
		if err := s.logInKiller(ctx, k, a, at, v); err != nil {
			if k.close(); errorNumber(err) != tooManyConnections {
				return err
			}
			select {
			case <-ctx.Done():
				return err
			case <-time.After(fullPause):
			}
		}
	}
	if slack := time.Second + time.Since(v.since)/1000; k.started.Sub(v.since) > slack { // whole seconds, and drift
		return fmt.Errorf("%w: the server has restarted, and counts its IDs anew", wire.ErrUnconfirmed)
	}
	_, err := k.conn.ExecContext(ctx, fmt.Sprint("KILL CONNECTION ", v.id))
	if err != nil && errorNumber(err) == 0 {
		k.close()
	}
	return err
}

func (s *Service) useKiller(key killerKey) *killer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.killers[key] == nil {
		s.killers[key] = &killer{}
	}
	s.killers[key].users++
	return s.killers[key]
}

func (s *Service) releaseKiller(key killerKey, k *killer) {
	s.mu.Lock()
	k.users--
	last := k.users == 0
	if last {
		delete(s.killers, key)
	}
	s.mu.Unlock()
	if last {
		k.close()
	}
}

// logInKiller is k.logIn as an account. The driver hides alerts, so each broken login counts as a refused certificate.
func (s *Service) logInKiller(ctx context.Context, k *killer, a *wire.Account, at wire.Server, v victim) (err error) {
	c := s.killConfig(a, at, v)
	if a.Certificate == nil {
		return k.logIn(ctx, c, v.server)
	}
	done, err := s.trust.begin()
	if err != nil {
		return err
	}
	presented := false
	c.TLS = c.TLS.Clone()
	c.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		presented = true
		return a.Certificate, nil
	}
	err = k.logIn(ctx, c, v.server)
	done(k.conn != nil, presented && k.conn == nil && errorNumber(err) == 0 && ctx.Err() == nil)
	return err
}

func (s *Service) killConfig(a *wire.Account, at wire.Server, v victim) *driver.Config {
	c := driver.NewConfig()
	c.User, c.Passwd = a.Name, a.Password
	c.TLS, c.Logger = s.cfg.TLS, &driver.NopLogger{}
	c.AllowCleartextPasswords = c.TLS != nil // the tokens of clouds need that
	if c.TLS == nil && v.withTLS {           // the server may insist on TLS; only upstream_tls says how to check it
		c.TLS = &tls.Config{InsecureSkipVerify: true}
	}
	c.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := at.Dial(ctx)
		if err == nil {
			_ = conn.SetDeadline(time.Time{}) // the driver watches the context of each call
		}
		return conn, err
	}
	return c
}

// logIn connects until it meets the server with an identity. After an error, the caller must call close.
func (k *killer) logIn(ctx context.Context, c *driver.Config, server string) error {
	connector, err := driver.NewConnector(c)
	if err != nil {
		return err
	}
	k.db = sql.OpenDB(connector)
	for range maxKillAttempts {
		if k.conn, err = k.db.Conn(ctx); err != nil {
			return fmt.Errorf("log in as %s: %w", c.User, err)
		}
		var identity string
		if err := k.conn.QueryRowContext(ctx, identityQuery).Scan(&identity); err != nil {
			return fmt.Errorf("identify the server: %w", err)
		}
		if identity == server {
			now, seconds := time.Now(), 0
			err := k.conn.QueryRowContext(ctx, "SHOW GLOBAL STATUS LIKE 'Uptime'").Scan(new(string), &seconds)
			k.started = now.Add(-time.Duration(seconds) * time.Second)
			return err
		}
		defer k.conn.Close() // not sooner: a balancer that counts connections then chooses another server
	}
	return errOtherServer
}

func (k *killer) close() {
	if k.conn != nil {
		k.conn.Close()
	}
	if k.db != nil {
		k.db.Close()
	}
	k.db, k.conn = nil, nil
}
