// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"net"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// After an upgrade, two proxies serve the same services: the new one has the listeners, and the old one its connections.

// Listeners returns the open listeners by their configured addresses, for Config.Listeners of another process.
func (p *Proxy) Listeners() map[string]*net.TCPListener {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make(map[string]*net.TCPListener, len(p.listeners))
	for addr, l := range p.listeners {
		all[addr] = l.TCPListener
	}
	return all
}

// Retire closes the listeners. Connections to web applications are closed after their next request. It returns the ID
// of the last connection.
func (p *Proxy) Retire() (lastID uint64) {
	p.Close()
	p.web.CloseAfterRequests()
	return p.lastID.Load()
}

// idGap is more than the connections that can be accepted while a listener is closed.
const idGap = 1000

// ContinueAfter makes the IDs of new connections higher than those of a retired proxy. Call it before Run.
func (p *Proxy) ContinueAfter(lastID uint64) { p.lastID.Store(lastID + idGap) }

// Connections returns the number of connections, also of those that are not relayed yet.
func (p *Proxy) Connections() int { return p.live.len() }

// CountElsewhere adds n connections of another process to those that Service.MaxConnections limits.
func (p *Proxy) CountElsewhere(service string, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.countLocked(service).Add(int64(n))
}

func (p *Proxy) countLocked(service string) *atomic.Int64 {
	if p.counts[service] == nil {
		p.counts[service] = new(atomic.Int64)
	}
	return p.counts[service]
}

// CancelAccount is the account with which statements are cancelled at the upstream of a service.
type CancelAccount struct {
	Service, Upstream, User, Password string
	// AccountOf takes the place of Service for one of Service.Accounts, which stops only its own statements.
	AccountOf string
	// Key tells the node's own service from that of connectors: NAME or NAME.*.
	Key string
}

// isFor reports whether the account belongs to a service. Name is c.Service or c.AccountOf.
func (c *CancelAccount) isFor(s *service, name string) bool {
	return name != "" && s.Upstream.is(c.Upstream) && c.Key == servicename.Key(s.Name)
}

// CancelAccounts returns the accounts of the present services. Callers must not change them.
func (p *Proxy) CancelAccounts() []CancelAccount { return p.routes.Load().accounts }

// UseCancelAccounts gives the connections of this proxy the accounts of a newer one, until the next Update.
func (p *Proxy) UseCancelAccounts(accounts []CancelAccount) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := *p.routes.Load()
	r.accounts, r.formerAccounts = accounts, r.accounts
	p.routes.Store(&r)
}

// CancelName is the name by which clients cancel the statements of a connection. The zero value means none.
type CancelName struct {
	PostgresKey string

	// For MySQL.
	Service, Issuer, Subject string
	Alias, ID                uint32
}

// CancelNameOf returns the name of a connection of this proxy.
func (p *Proxy) CancelNameOf(record *session.Connection) CancelName {
	c, ok := record.Relay.(*conn)
	if !ok {
		return CancelName{}
	}
	switch name := c.name.Load().(type) {
	case postgresKey:
		return CancelName{PostgresKey: string(name)}
	case mysqlAlias:
		value, _ := p.names.Load(name)
		id, _ := value.(uint32) // zero if the connection has just ended
		return CancelName{Service: name.service, Issuer: name.issuer, Subject: name.subject, Alias: name.alias, ID: id}
	}
	return CancelName{}
}

// elsewhere is the value of a postgresKey whose connection another process relays.
type elsewhere struct {
	record     *session.Connection
	forward    func() error
	forwarding atomic.Bool
}

// PublishElsewhere lets clients cancel the statements of a connection that another process relays. Forward must make
// that process call ForwardCancel.
func (p *Proxy) PublishElsewhere(n CancelName, c *session.Connection, forward func(CancelName) error) (undo func()) {
	var name, value any = mysqlAlias{n.Service, n.Issuer, n.Subject, n.Alias}, n.ID
	if n.PostgresKey != "" {
		name, value = postgresKey(n.PostgresKey), &elsewhere{record: c, forward: func() error { return forward(n) }}
	}
	if _, taken := p.names.LoadOrStore(name, value); taken {
		return func() {}
	}
	return func() { p.names.Delete(name) }
}

// ForwardCancel sends a cancel request to the server of a PostgreSQL connection.
func (p *Proxy) ForwardCancel(name CancelName) error {
	value, _ := p.names.Load(postgresKey(name.PostgresKey))
	target, known := value.(*conn)
	if !known {
		return errors.New("the connection is closed")
	}
	return target.sendCancel(name.PostgresKey)
}
