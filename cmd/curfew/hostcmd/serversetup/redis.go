// SPDX-License-Identifier: Apache-2.0

package serversetup

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/config"
)

const (
	// newUserRules would widen the permissions of an older user.
	newUserRules = "~* +@read +@connection"

	// accountRules open no key. They remove selectors, because -@admin does not reach into them. The agent sends
	// ACL WHOAMI and CLIENT SETNAME, and many clients send INFO when they connect.
	accountRules = "on resetpass clearselectors -@admin +acl|whoami +client|setname +info"
)

// askRedis prints tls-ca-cert-file, which can be relative to dir. The server answers in any order.
const askRedis = `redis-cli -e --raw CONFIG GET dir tls-ca-cert-file |
    awk '{ getline value; v[$0] = value } END { f = v["tls-ca-cert-file"]; print (f ~ "^[^/]" ? v["dir"] "/" f : f) }'`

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
			askRedis),
		{"new-users", "In redis-cli, only for the users that ACL USERS does not list yet. They can then read all keys.\n" +
			"Leave out the line of a user that exists: it would widen that user's permissions.",
			each(accounts, "ACL SETUSER ACCOUNT "+newUserRules)},
		{"redis-cli", "In redis-cli, for all users. The server needs a tls-port and its own certificate.\n" +
			"Redis 7 lacks tls-auth-clients-user, and needs password_file.",
			"CONFIG SET tls-ca-cert-file " + path + " tls-auth-clients-user CN\n" +
				each(accounts, "ACL SETUSER ACCOUNT "+accountRules)},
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
			"Only if the server cannot rewrite its file: in redis.conf or valkey.conf. With an aclfile, the\n" +
				"users belong there. Also add the optional changes that you have made.\n" +
				"If a user has a line already, replace that by the user's line in ACL LIST, and not by the one below.",
			"tls-ca-cert-file " + path + "\n" + optional + "tls-auth-clients-user CN\n" +
				each(accounts, "user ACCOUNT "+newUserRules+" "+accountRules)})
}
