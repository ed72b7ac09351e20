// SPDX-License-Identifier: Apache-2.0

// Package protocols lists the protocols that a service can have, with the facts about each one that the configuration,
// the commands, and the relay share. It speaks none of them, and imports nothing from Curfew.
package protocols

import (
	"net"
	"path"
	"slices"
	"strings"
)

// The names of protocols, as they appear in the configuration.
const (
	TCP      = "tcp" // any payload
	Postgres = "postgres"
	MySQL    = "mysql" // also MariaDB
	Redis    = "redis" // also Valkey, and others that use RESP
	SSH      = "ssh"
	HTTP     = "http"
)

// Protocol is a row of the table. The zero value describes an unknown protocol, which supports nothing.
type Protocol struct {
	Name    string
	Aliases []string // other names that the configuration accepts

	// Ports and Sockets select the protocol for a service that names none. The first port is the server's default, and
	// Sockets has the prefixes of the default filenames of Unix sockets.
	Ports, Sockets []string
	Schemes        []Scheme

	// Database means that the agent tracks statements, so a kill warns about them if a node is unreachable.
	Database bool
	// CancelAs, Passthrough, and Accounts mean that a service can have the setting of that name.
	CancelAs, Passthrough, Accounts bool
	// UncheckedLogins lists the ways to log in to an account that `curfew doctor` can't detect. Accounts requires it.
	UncheckedLogins string
	// NeedsResets means that an orderly close by the server can prove that a statement finished. A node must then be
	// able to tell a server's reset from a lost connector.
	NeedsResets bool
}

// Scheme is the scheme of a server's URL.
type Scheme struct {
	Name string
	Port string // for a URL without one
	TLS  bool
}

// table is in the order in which messages list the protocols. HTTP stays last, because `curfew setup` explains the last
// name.
var table = []Protocol{{
	Name: TCP,
}, {
	Name:     Postgres,
	Aliases:  []string{"postgresql"},
	Ports:    []string{"5432", "6432"}, // the second is PgBouncer's
	Sockets:  []string{".s.PGSQL."},
	Schemes:  []Scheme{{Name: "postgres", Port: "5432"}, {Name: "postgresql", Port: "5432"}},
	Database: true, CancelAs: true, Passthrough: true, Accounts: true, NeedsResets: true,
	UncheckedLogins: "users with other names, rules for the Unix socket and other addresses, " +
		"other CAs, and a pooler's databases with user=",
}, {
	Name:     MySQL,
	Aliases:  []string{"mariadb"},
	Ports:    []string{"3306"},
	Sockets:  []string{"mysql.sock", "mysqld.sock"},
	Schemes:  []Scheme{{Name: "mysql", Port: "3306"}},
	Database: true, CancelAs: true, Passthrough: true, Accounts: true, NeedsResets: true,
	UncheckedLogins: "users with other names",
}, {
	Name:     Redis,
	Ports:    []string{"6379"},
	Sockets:  []string{"redis.sock", "redis-server.sock"},
	Schemes:  []Scheme{{Name: "redis", Port: "6379"}, {Name: "rediss", Port: "6379", TLS: true}},
	Database: true, Accounts: true,
	UncheckedLogins: "users with other names, older passwords, and other CAs",
}, {
	Name:            SSH,
	Ports:           []string{"22"},
	Schemes:         []Scheme{{Name: "ssh", Port: "22"}},
	Accounts:        true,
	UncheckedLogins: "users with other names, other keys and CAs, and rules for other addresses",
}, {
	Name:    HTTP, // no port selects it, because a web application also needs a host
	Schemes: []Scheme{{Name: "http", Port: "80"}, {Name: "https", Port: "443", TLS: true}},
}}

// find returns the first protocol that matches, or the zero value.
func find(matches func(Protocol) bool) Protocol {
	if i := slices.IndexFunc(table, matches); i >= 0 {
		return table[i]
	}
	return Protocol{}
}

// Named returns the protocol with a name, or the zero value.
func Named(name string) Protocol {
	return find(func(p Protocol) bool { return p.Name == name })
}

// WithAlias returns the protocol with an alias, or the zero value.
func WithAlias(alias string) Protocol {
	return find(func(p Protocol) bool { return slices.Contains(p.Aliases, alias) })
}

// WithScheme returns the protocol of URLs with a scheme, or zero values.
func WithScheme(name string) (Protocol, Scheme) {
	for _, p := range table {
		for _, s := range p.Schemes {
			if s.Name == name {
				return p, s
			}
		}
	}
	return Protocol{}, Scheme{}
}

// Usual guesses the protocol of an upstream from its port, or from the name of its Unix socket. The default is TCP.
func Usual(upstream string) string {
	_, port, _ := net.SplitHostPort(upstream) // a socket has no port
	namesSocket := func(prefix string) bool {
		return path.IsAbs(upstream) && strings.HasPrefix(path.Base(upstream), prefix)
	}

	for _, p := range table {
		if slices.Contains(p.Ports, port) || slices.ContainsFunc(p.Sockets, namesSocket) {
			return p.Name
		}
	}
	return TCP
}

// Names returns the names of all protocols.
func Names() []string {
	return NamesWhere(func(Protocol) bool { return true })
}

// NamesWhere returns the names of the protocols that match.
func NamesWhere(matches func(Protocol) bool) (names []string) {
	for _, p := range table {
		if matches(p) {
			names = append(names, p.Name)
		}
	}
	return names
}
