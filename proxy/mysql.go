// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/mysql"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// mysqlHandlers implements protocol.handlers.
func mysqlHandlers(s *service) func(*conn) wire.Handler {
	to := &s.Upstream
	config := mysql.Config{TLS: to.TLS, NamesUser: to.ProxyProtocol, KillProcedure: session.CancelProcedure}
	config.HasCancelAs = s.CancelUser != ""
	if before := s.routes.Load(); before != nil && before.services[s.Name] != nil {
		config.Before = before.services[s.Name].mysql
	}
	s.mysql = mysql.NewService(config)
	return func(c *conn) wire.Handler {
		dial := func(ctx context.Context) (wire.Conn, error) { return c.dialAside(ctx, s, nil, nil) }
		return &mysql.Handler{Service: s.mysql, Aliases: mysqlAliases{c}, DialSpare: dial}
	}
}

// mysqlAliases implements mysql.Aliases for the user of a connection.
type mysqlAliases struct{ conn *conn }

// mysqlAlias is a key of Proxy.names. Its value is the server's ID.
type mysqlAlias struct {
	service, issuer, subject string
	alias                    uint32
}

func (a mysqlAliases) name(alias uint32) mysqlAlias {
	return mysqlAlias{a.conn.service.Name, a.conn.owner.issuer, a.conn.owner.subject, alias}
}

func (a mysqlAliases) Add(alias, id uint32) { a.conn.publish(a.name(alias), id) }

func (a mysqlAliases) Resolve(alias uint32) (uint32, bool) {
	value, _ := a.conn.proxy.names.Load(a.name(alias))
	id, ok := value.(uint32)
	return id, ok
}
