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
		"Only run this if CONFIG GET tls-auth-clients returns no. Clients without a certificate can still connect.",
		"CONFIG SET tls-auth-clients optional\n"}
	optional := ""
	if len(accounts) < len(s.Accounts) {
		askForCertificates.Instruction = "Accounts with password_file don't present a certificate, " +
			"so the server must not require one."
		optional = "tls-auth-clients optional\n"
	}

	parts := []Part{
		keepAuthorities(path, "Run this in a shell, adding any options that redis-cli needs to log in as an administrator.",
			askRedis),
		{"new-users", "Run this in redis-cli, but only for users that ACL USERS doesn't list yet. " +
			"It lets them read all keys.\nSkip the line for any existing user, " +
			"because it would widen that user's permissions.",
			each(accounts, "ACL SETUSER ACCOUNT "+newUserRules)},
		{"redis-cli", "Run this in redis-cli for all users. The server needs a tls-port and its own " +
			"certificate.\nRedis 7 doesn't support tls-auth-clients-user, so it needs password_file.",
			"CONFIG SET tls-ca-cert-file " + path + " tls-auth-clients-user CN\n" +
				each(accounts, "ACL SETUSER ACCOUNT "+accountRules)},
		askForCertificates,
	}

	if !slices.ContainsFunc(s.Accounts, func(a config.Account) bool { return a.Name == "default" }) {
		parts = append(parts, Part{"default-user",
			"Only run this if no application uses the default user, " +
				"which applications with only a password do.\nCLIENT LIST shows their users. " +
				"You need another administrator account first.\nIf default stays on, " +
				"it needs a password that your users don't know.",
			"ACL SETUSER default off\n"})
	}

	return append(parts,
		Part{"save", "Run this to keep the changes after a restart. If the server has an aclfile, also run ACL SAVE.",
			"CONFIG REWRITE\n"},
		Part{"redis.conf",
			"Only if the server can't rewrite its file: add this to redis.conf or valkey.conf. With an aclfile, " +
				"put the\nusers in that file instead. Also add any optional changes that you made.\nIf a user " +
				"already has a line, replace it with that user's line from ACL LIST, not with the one below.",
			"tls-ca-cert-file " + path + "\n" + optional + "tls-auth-clients-user CN\n" +
				each(accounts, "user ACCOUNT "+newUserRules+" "+accountRules)})
}
