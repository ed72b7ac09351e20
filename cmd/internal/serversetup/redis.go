// SPDX-License-Identifier: Apache-2.0

package serversetup

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/config"
)

// redisRules take the passwords from an older user of the same name. Many clients send INFO when they connect.
const redisRules = "ACCOUNT on resetpass ~* +@read +@connection -@admin +acl|whoami +info"

// redis changes the running server, because a restart can lose its data.
func redis(path string, s *config.Service) []Part {
	accounts := s.CertificateAccounts()

	askForCertificates := Part{"tls-auth-clients",
		"Only if CONFIG GET tls-auth-clients says no. Clients without a certificate still get in.",
		"CONFIG SET tls-auth-clients optional\n"}
	optional := ""
	if len(accounts) < len(s.Accounts) {
		askForCertificates.Instruction = "The accounts with password_file show no certificate, so the server must not insist."
		optional = "tls-auth-clients optional\n"
	}

	parts := []Part{
		keepAuthorities(path, "Run this in a shell. Give redis-cli the options that it needs to log in as an administrator.",
			"redis-cli -e --raw CONFIG GET tls-ca-cert-file | sed 1d"),
		{"redis-cli", "In redis-cli. The server needs a tls-port and its own certificate. New users can only read.\n" +
			"Redis 7 lacks tls-auth-clients-user, and needs password_file.",
			"CONFIG SET tls-ca-cert-file " + path + " tls-auth-clients-user CN\n" +
				each(accounts, "ACL SETUSER "+redisRules)},
		askForCertificates,
	}

	if !slices.ContainsFunc(s.Accounts, func(a config.Account) bool { return a.Name == "default" }) {
		parts = append(parts, Part{"default-user",
			"Only if no application uses the user default, as those with only a password do. CLIENT LIST shows users.\n" +
				"You need another administrator first. If default stays on, it needs a password that people do not know.",
			"ACL SETUSER default off\n"})
	}

	return append(parts,
		Part{"save", "Keep the changes after a restart. If the server has an aclfile, also run ACL SAVE.",
			"CONFIG REWRITE\n"},
		Part{"redis.conf",
			"Only if the server cannot rewrite its file: in redis.conf or valkey.conf, in place of older lines\n" +
				"for these users. With an aclfile, the users belong there. Also add the optional changes that you have made.",
			"tls-ca-cert-file " + path + "\n" + optional + "tls-auth-clients-user CN\n" + each(accounts, "user "+redisRules)})
}
