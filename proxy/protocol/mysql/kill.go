// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"context"
	"crypto/fips140"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"github.com/curfew-proxy/curfew/internal/util/wait"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	// maxKillAttempts is how many connections may reach other servers behind the same address.
	maxKillAttempts = 12
	// fullPause is the pause before another login at a full server.
	fullPause = 50 * time.Millisecond

	tooManyConnections = 1040
	noSuchThread       = 1094
	notOwner           = 1095
)

var (
	errNoAccount = fmt.Errorf("%w: add cancel_as to the service", wire.ErrNoLogin)
	errUnknown   = errors.New("the server didn't identify itself")
	errPooled    = errors.New("the upstream is a pooler with its own connection IDs, so KILL could hit another user")
)

// Running implements wire.Tracker. KILL CONNECTION also stops the statements that wait behind the running one.
func (t *tracker) Running() (int, wire.Cancel) {
	n := t.statements()
	switch {
	case t.lost:
		return max(n, 1), t.cancel(max(n, 1))
	case n == 0:
		return 0, nil
	case t.isIncomplete(): // the reset is enough
		return 1, func(context.Context, wire.Server) (int, error) { return 1, nil }
	}
	return n, t.cancel(n)
}

// isIncomplete reports whether the server lacks the end of the only command, so that it cannot have begun.
func (t *tracker) isIncomplete() bool {
	moreToCome := t.clientLeft > 0 || t.clientGoesOn
	return moreToCome && t.count == 1 && t.clientAsks && !t.response.hasUpload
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
func (t *tracker) canKill() bool { return t.service.cfg.HasCancelAs || t.hasAccount() }

// Backend implements wire.Traceable.
func (t *tracker) Backend() (wire.Backend, bool) { return t.backend, true }

// EndsWithStream implements wire.Traceable. An answer is due for each statement.
func (t *tracker) EndsWithStream() bool { return false }

// cancel returns the function that stops the n statements of the connection.
func (t *tracker) cancel(n int) wire.Cancel {
	b := t.backend
	return func(ctx context.Context, s wire.Server) (int, error) {
		threads, err := t.service.Stop(ctx, s, b)
		if err == nil {
			s.Ended(wire.AnswerTimeout) // KILL also succeeds for a thread whose statement is over
		}
		return n * threads, err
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

	turn      sync.Mutex // held during a cancel, which has a deadline
	db        *sql.DB    // nil without a login
	conn      *sql.Conn
	started   time.Time // the server has run since then at least
	greetedAs uint32    // the ID in the last greeting
}

type killerKey struct{ server, user string }

// killMethod is one way to end a thread.
type killMethod struct {
	account   func(context.Context) (*wire.Account, error) // returns nil if the service has no such account
	statement string                                       // with %d for the thread
	remedy    string                                       // for setupErrors; may be empty
}

const plainKill = "KILL CONNECTION %d"

// setupErrors say that a user cannot log in or call its procedure, or that the procedure or its definer is missing.
var setupErrors = append([]uint16{1044, 1305, 1370, 1449}, loginErrors...)

// killMethods returns cancel_as, the connection's own account, and the user that "curfew authority show" prints. An
// account cannot end its own thread inside another definer's procedure or trigger.
func (s *Service) killMethods(at wire.Server, hasAccount bool) (methods []killMethod) {
	if s.cfg.HasCancelAs {
		methods = append(methods, killMethod{account: at.CancelAs, statement: plainKill})
	}
	if hasAccount {
		methods = append(methods,
			killMethod{account: at.Account, statement: plainKill},
			killMethod{account: at.Canceller, statement: "CALL " + s.cfg.KillProcedure + "(%d)",
				remedy: "apply the SQL for the service's CA again, as root on the server"})
	}
	return methods
}

// Stop ends the thread of a connection, and waits until the server no longer knows it. It returns 0 if the thread had
// gone before.
func (s *Service) Stop(ctx context.Context, at wire.Server, v wire.Backend) (threads int, err error) {
	methods := s.killMethods(at, v.Login)
	if len(methods) == 0 {
		return 0, errNoAccount
	}
	if err := checkIdentity(v); err != nil {
		return 0, err
	}

	for _, m := range methods {
		a, failure := m.account(ctx)
		if a != nil {
			if threads, failure = s.stopAs(ctx, a, m.statement, at, v); failure == nil {
				return threads, nil
			}
		}
		if m.remedy != "" && slices.Contains(setupErrors, errorNumber(failure)) {
			failure = fmt.Errorf("%w; %s", failure, m.remedy)
		}

		if err == nil {
			err = failure
		} else if failure != nil {
			err = fmt.Errorf("%w; %w", err, failure)
		}

		// Another account would do no better. At a pooler, each further login could have equal IDs by chance.
		if failure == wire.ErrStillListed || failure == wire.ErrOtherServer || failure == errPooled {
			break
		}
	}
	return 0, err
}

// stopAs repeats the statement of a killMethod until the thread is unknown. That needs no privilege to list threads.
func (s *Service) stopAs(ctx context.Context, a *wire.Account, statement string, at wire.Server,
	v wire.Backend) (threads int, err error) {
	key := killerKey{v.Server, a.Name}
	k := s.useKiller(key)
	defer s.releaseKiller(key, k)
	at.AwaitTurn(ctx)

	gone, err := wire.AwaitExit(func() (bool, error) {
		err := s.kill(ctx, k, a, statement, at, v)
		if err == errRestarted || errorNumber(err) == noSuchThread {
			return true, nil
		}
		if threads > 0 && errorNumber(err) == notOwner { // a thread that exits has no owner
			return false, nil
		}
		threads = 1
		return false, err
	})

	switch {
	case gone:
		return threads, nil
	case err == nil:
		return 0, wire.ErrStillListed
	case errorNumber(err) == notOwner:
		return 0, fmt.Errorf("%w, and %s isn't allowed to kill it: %w", wire.ErrStillListed, a.Name, err)
	case a.Password != "" && slices.Contains(loginErrors, errorNumber(err)):
		return 0, fmt.Errorf("%w: %w", wire.ErrPassword, err)
	}
	return 0, err
}

var errRestarted = errors.New("the server restarted, so its connection IDs started over")

// kill sends KILL to the thread's own server. On another one, its ID would name somebody else's connection.
func (s *Service) kill(ctx context.Context, k *killer, a *wire.Account, statement string, at wire.Server,
	v wire.Backend) error {
	k.turn.Lock()
	defer k.turn.Unlock()
	for k.db == nil {
		if err := s.logInKiller(ctx, k, a, at, v); err != nil {
			if k.close(); errorNumber(err) != tooManyConnections {
				return err
			}
			if !wait.For(ctx, fullPause) {
				return err
			}
		}
	}
	if slack := time.Second + time.Since(v.Since)/1000; k.started.Sub(v.Since) > slack { // whole seconds, and drift
		return errRestarted
	}

	at.NoteSending()
	_, err := k.conn.ExecContext(ctx, fmt.Sprintf(statement, v.ID))
	if err == nil {
		at.NoteKill() // before k.turn is unlocked, because the next attempt may find the thread gone
		at.PassTurn()
	} else if errorNumber(err) == 0 {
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
func (s *Service) logInKiller(ctx context.Context, k *killer, a *wire.Account, at wire.Server, v wire.Backend) (err error) {
	c := s.killConfig(k, a, at, v)
	if a.Certificate == nil {
		err := k.logIn(ctx, c, v.Server)
		mayHaveRefusedTLS := err != nil && k.conn == nil && errorNumber(err) == 0 && ctx.Err() == nil
		if !c.AllowFallbackToPlaintext || !mayHaveRefusedTLS {
			return err
		}

		k.close()
		c.TLS = nil
		return k.logIn(ctx, c, v.Server)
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
	err = k.logIn(ctx, c, v.Server)
	done(k.conn != nil, presented && k.conn == nil && errorNumber(err) == 0 && ctx.Err() == nil)
	return err
}

func (s *Service) killConfig(k *killer, a *wire.Account, at wire.Server, v wire.Backend) *driver.Config {
	c := driver.NewConfig()
	c.User, c.Passwd = a.Name, a.Password
	policy := at.TLS()
	c.TLS = policy.Checked
	c.Logger = &driver.NopLogger{}
	c.AllowCleartextPasswords = c.TLS != nil      // the tokens of clouds need that
	if c.TLS == nil && (v.TLS || policy.Prefer) { // only upstream_tls says how to check the certificate
		c.TLS = &tls.Config{InsecureSkipVerify: true}
		c.AllowFallbackToPlaintext = !v.TLS // a server that gave the connection TLS has no reason to refuse it now
	}
	c.AllowNativePasswords = !fips140.Enforced() || a.Password == "" // the driver would panic in SHA-1
	c.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := at.Dial(ctx)
		if err != nil {
			return nil, err
		}
		k.greetedAs = peekID(conn)
		_ = conn.SetDeadline(time.Time{}) // the driver watches the context of each call
		return conn, nil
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
		k.conn, err = k.db.Conn(ctx)
		if errors.Is(err, driver.ErrNativePassword) {
			err = fmt.Errorf("the server requires %w", errNativeForbidden)
		}
		if err != nil {
			return fmt.Errorf("log in as %s: %w", c.User, err)
		}
		var identity string
		if err := k.conn.QueryRowContext(ctx, identityQuery).Scan(&identity); err != nil {
			return fmt.Errorf("identify the server: %w", err)
		}
		identity, pooled := splitIdentity(identity, k.greetedAs)
		if pooled { // the IDs of the other connection were equal by chance
			return errPooled
		}
		if identity == server {
			now, seconds := time.Now(), 0
			err := k.conn.QueryRowContext(ctx, "SHOW GLOBAL STATUS LIKE 'Uptime'").Scan(new(string), &seconds)
			k.started = now.Add(-time.Duration(seconds) * time.Second)
			return err
		}
		defer k.conn.Close() // not sooner: a balancer that counts connections then chooses another server
	}
	return wire.ErrOtherServer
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
