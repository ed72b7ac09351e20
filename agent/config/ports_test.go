// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
)

func TestServiceGetsTheProtocolOfItsUsualPort(t *testing.T) {
	for _, tc := range []struct{ keys, protocol, note string }{
		{"upstream: 'db:5432'", "postgres", "using protocol: postgres"},
		{"upstream: 'db:6432'", "postgres", "using protocol: postgres"},
		{"upstream: '[::1]:3306'", "mysql", "protocol: tcp\nMySQL needs a login"},
		{"upstream: 'db:6379'", "redis", "using protocol: redis"},
		{"upstream: 'db:27017'", "mongodb", "protocol: tcp\nMongoDB needs a login"},
		{"upstream: 'db:27017', protocol: tcp", "tcp", ""},
		{"upstream: 'db:1', protocol: mongo, cancel_as: {user: u, password_file: /p}", "mongodb", ""},
		{"upstream: 'db:22'", "ssh", "using protocol: ssh"},
		{"upstream: /run/postgresql/.s.PGSQL.5433, connectors: {}", "postgres", "using protocol: postgres"},
		{"upstream: 'db:5432', known_as: ['db.internal:5432']", "tcp", "because of known_as"},
		{"upstream: 'db:1', protocol: mysql", "mysql", "MySQL needs a login"},
		{"upstream: 'db:1', protocol: mysql, cancel_as: {user: u, password_file: /p}", "mysql", ""},
		{"upstream: 'db:5432', protocol: tcp", "tcp", ""},
		{"upstream: 'db:15432'", "tcp", ""},
	} {
		c, err := parseText(inCluster + "services: [{name: db, allow: true, " + tc.keys + "}]")
		if err != nil {
			t.Fatalf("%s: %v", tc.keys, err)
		}

		s := c.Services[0]
		notes := strings.Join(s.Notes(), "\n")
		if s.Protocol != tc.protocol || (notes == "") != (tc.note == "") || !strings.Contains(notes, tc.note) {
			t.Errorf("%s: the protocol is %s, with the notes %q", tc.keys, s.Protocol, notes)
		}
	}
}
