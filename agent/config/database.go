// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
)

// CancelAs is the account with which the agent stops statements on MySQL and MariaDB.
type CancelAs struct {
	User         string `yaml:"user" required:"true"`
	PasswordFile string `yaml:"password_file" required:"true" file:"password"`
}

// PasswordIn returns the password in the contents of a password file, without what editors add around it.
func PasswordIn(file []byte) string {
	return strings.TrimSpace(strings.TrimPrefix(string(DecodeText(file)), "\ufeff"))
}

func (d *document) checkPassword(key, path string, file []byte) {
	const hint = "put only the password into it, in UTF-8"
	switch password := PasswordIn(file); {
	case password == "":
		d.wrong(key, path+" is empty", hint)
	case strings.ContainsAny(password, "\x00\r\n"):
		d.wrong(key, path+" is not one line of text", hint)
	}
}

// checkDatabase checks the keys of a service that only databases have.
func (d *document) checkDatabase(key string, s *Service) {
	if p := s.ProtocolWarning(); p != nil {
		d.warnOf(key+".upstream", p.Message, p.Hint)
	}

	const mysql = "mysql"
	if s.AllowCancel && s.Protocol != ProtocolPostgres {
		d.wrongKey(key+".allow_cancel", "only PostgreSQL has cancel requests", "set protocol: postgres, or delete the line")
	}
	if s.CancelAs != nil && s.Protocol != mysql {
		d.wrongKey(key+".cancel_as", "only MySQL and MariaDB need an account to cancel statements",
			"set protocol: mysql, or delete the key")
	}
	switch {
	case s.Passthrough && s.Protocol != ProtocolPostgres && s.Protocol != mysql:
		d.wrongKey(key+".passthrough", "it is only for protocol: postgres and mysql", "delete the line")
	case s.Passthrough && s.UpstreamTLS != nil:
		d.wrongKey(key+".passthrough", "a client's own TLS cannot go through upstream_tls", "delete one of the two")
	}
}
