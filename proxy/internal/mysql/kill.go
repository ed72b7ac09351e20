// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"bytes"
	"context"
	"crypto/tls"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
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
}

const (
	// maxKillAttempts is how many connections may reach other servers behind the same address.
	maxKillAttempts = 12
	noSuchThread    = 1094
)

var (
	errNoAccount   = errors.New("MySQL needs an account for KILL: add cancel_as to the service")
	errUnknown     = errors.New("the server has not said which one it is")
	errOtherServer = errors.New("the address of the upstream leads to another server")
)

// Running implements wire.Tracker. KILL CONNECTION also stops the statements that wait behind the running one.
func (t *tracker) Running() (int, wire.Cancel) {
	n := 0
	for i := range t.count {
		if code := t.queue[(t.head+i)%maxPipeline].code; responseTo(code) == resultStart || code == comStmtFetch {
			n++
		}
	}
	if t.lost {
		n = max(n, 1)
	}
	switch {
	case n == 0:
		return 0, nil
	case t.service.cfg.KillAccount == nil:
		return n, wire.CannotCancel(errNoAccount)
	case t.victim.server == "":
		return n, wire.CannotCancel(errUnknown)
	}
	return n, func(ctx context.Context, s wire.Server) (int, error) {
		err := t.service.kill(ctx, s, t.victim)
		if e, ok := errors.AsType[*driver.MySQLError](err); ok && e.Number == noSuchThread {
			return 0, nil
		}
		return n, err
	}
}

// kill ends a connection on its own server. On another one, its ID would name somebody else's connection.
func (s *Service) kill(ctx context.Context, at wire.Server, v victim) error {
	c := driver.NewConfig()
	c.User, c.Passwd = s.cfg.KillAccount()
	c.TLS, c.Logger = s.cfg.TLS, &driver.NopLogger{}
	if c.TLS == nil && v.withTLS { // the server may insist on TLS; only upstream_tls says how to check it
		c.TLS = &tls.Config{InsecureSkipVerify: true}
	}
	c.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) { return at.Dial(ctx) }
	connector, err := driver.NewConnector(c)
	if err != nil {
		return err
	}
	db := sql.OpenDB(connector)
	defer db.Close()
	for range maxKillAttempts {
		conn, err := db.Conn(ctx)
		if err != nil {
			return fmt.Errorf("log in as %s: %w", c.User, err)
		}
		defer conn.Close() // not sooner: a balancer that counts connections then chooses another server
		var identity string
		if err := conn.QueryRowContext(ctx, identityQuery).Scan(&identity); err != nil {
			return fmt.Errorf("identify the server: %w", err)
		}
		if identity == v.server {
			return killOn(ctx, conn, v)
		}
	}
	return errOtherServer
}

// killOn ends a connection, unless the server has started again since, and counts its IDs anew.
func killOn(ctx context.Context, conn *sql.Conn, v victim) error {
	age := time.Since(v.since).Seconds()
	var uptime float64
	if err := conn.QueryRowContext(ctx, "SHOW GLOBAL STATUS LIKE 'Uptime'").Scan(new(string), &uptime); err != nil {
		return fmt.Errorf("read the server's uptime: %w", err)
	}
	if uptime+1 < age*0.999 { // it has whole seconds, and clocks drift
		return errors.New("the server has restarted")
	}
	_, err := conn.ExecContext(ctx, fmt.Sprint("KILL CONNECTION ", v.id))
	return err
}

// killStatement matches what clients send for Ctrl-C and for a query timeout.
var killStatement = regexp.MustCompile(`(?i)^kill\s+(?:(?:query|connection|/\*!\d+ query \*/)\s+)?(\d{1,10})[\s;]*$`)

// translateKill returns a client's KILL with the server's ID in place of an alias. For other commands it returns nil.
func (t *tracker) translateKill(body []byte) []byte {
	if body[0] == comProcessKill && len(body) == 5 {
		if id, ok := t.aliases.Resolve(binary.LittleEndian.Uint32(body[1:])); ok {
			return binary.LittleEndian.AppendUint32([]byte{comProcessKill}, id)
		}
	}
	text := t.queryText(body)
	if body[0] != comQuery || len(text) < 4 || !bytes.EqualFold(text[:4], []byte("kill")) {
		return nil
	}
	match := killStatement.FindSubmatchIndex(text)
	if match == nil {
		return nil
	}
	alias, err := strconv.ParseUint(string(text[match[2]:match[3]]), 10, 32)
	id, ok := t.aliases.Resolve(uint32(alias))
	if err != nil || !ok {
		return nil
	}
	return strconv.AppendUint(slices.Clone(body[:len(body)-len(text)+match[2]]), uint64(id), 10)
}
