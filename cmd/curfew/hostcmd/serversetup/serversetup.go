// SPDX-License-Identifier: Apache-2.0

// Package serversetup generates the settings that make a server trust a service CA. It doesn't change anything itself.
//
// Because the server may be in use, the steps preserve its other CAs and users while blocking every other way to log in
// to the accounts.
package serversetup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// Setup is all that a server needs.
type Setup struct {
	Service  string `json:"service"`
	Protocol string `json:"protocol"`
	Path     string `json:"path"`  // of the public part on the server
	Parts    []Step `json:"parts"` // in the order of work
	Last     string `json:"last_step"`
}

// Step is a part with its place in the order of work.
type Step struct {
	Part
	Number int `json:"step,omitempty"` // from 1
}

// String returns the steps in their order.
func (s Setup) String() string {
	var text strings.Builder
	for _, step := range s.Parts {
		text.WriteString(step.String() + "\n")
	}
	return text.String() + "# " + s.Last + "\n"
}

// Part is text for one place on the server.
type Part struct {
	Name        string `json:"name"`
	Instruction string `json:"instruction"`
	Content     string `json:"content"`
}

// commentMarks has the marks of the parts in which # begins no comment.
var commentMarks = map[string]string{"sql": "-- ", "reload-tls": "-- ", "alter-system": "-- ", "userlist.txt": "; "}

// String returns the content below the instruction, as a comment. So both can be pasted together.
func (p Part) String() string {
	mark := cmp.Or(commentMarks[p.Name], "# ")
	return mark + strings.ReplaceAll(p.Instruction, "\n", "\n"+mark) + "\n" + p.Content
}

// server is what differs between protocols.
type server struct {
	path   string // with %s for the service
	parts  func(path string, s *config.Service) []Part
	reload string
}

var servers = map[string]server{
	config.ProtocolPostgres: {path: "/etc/postgresql/curfew-%s.crt", parts: postgres, reload: "Reload the server"},
	config.ProtocolMySQL:    {path: "/etc/mysql/curfew-%s.pem", parts: mysql, reload: "Grant the accounts what they need"},
	config.ProtocolRedis:    {path: "/etc/redis/curfew-%s.crt", parts: redis, reload: "Grant the accounts what they need"},
	config.ProtocolSSH:      {path: "/etc/ssh/curfew-%s.pub", parts: sshd, reload: "Restart sshd"},
}

var pooler = server{path: "/etc/pgbouncer/curfew-%s.crt", parts: pgbouncer, reload: "Reload PostgreSQL and PgBouncer"}

// Options describe the server.
type Options struct {
	Path      string // of the public part on the server; empty: beside its settings
	PgBouncer bool   // the upstream is a pooler
}

// plainPath needs no quotes in any of the servers' files.
var plainPath = lazy.Regexp(`^[A-Za-z0-9_.@+/-]+$`)

// For returns the setup for a service with an authority that package config has checked.
func For(s *config.Service, o Options) (Setup, error) {
	server := servers[s.Protocol]
	if o.PgBouncer {
		if s.Protocol != config.ProtocolPostgres {
			return Setup{}, fmt.Errorf("%s uses the %s protocol, so omit --pgbouncer", s.Name, s.Protocol)
		}
		server = pooler
	}

	path := cmp.Or(o.Path, fmt.Sprintf(server.path, servicename.Plain(s.Name)))
	if !plainPath().MatchString(path) {
		return Setup{}, fmt.Errorf("%q can't be used in a server's settings; use only letters, digits, and _ . @ + / -", path)
	}
	reserved := func(a config.Account) bool { return a.Name == session.CancelUser }
	if s.Protocol == config.ProtocolMySQL && slices.ContainsFunc(s.Accounts, reserved) {
		return Setup{}, fmt.Errorf("the agent reserves the user %s for itself; rename that account", session.CancelUser)
	}
	a, err := s.ReadAuthority()
	if connector := servicename.Host(s.Name); err == nil && connector != "" && s.Protocol != config.ProtocolSSH {
		a, err = a.For(connector)
	}
	if err != nil {
		return Setup{}, err
	}
	public := Part{"authority", "These steps reserve the following accounts for people: " +
		strings.Join(s.CertificateAccounts(), ", ") +
		".\nIf an application logs in as one of them, stop here and rename that account.\nOn the server, add this to " +
		path + ". The file can be world-readable.", a.Certificate()}
	if s.Protocol == config.ProtocolPostgres && !o.PgBouncer {
		public.Instruction = "If the upstream is PgBouncer, run this command with --pgbouncer instead.\n" +
			public.Instruction
	}
	if s.Protocol == config.ProtocolSSH {
		public.Content = a.SSHKey()
	}
	return Setup{Service: s.Name, Protocol: s.Protocol, Path: path,
		Parts: append([]Step{{public, 1}}, server.laterSteps(path, s)...),
		Last:  server.reload + ". Then run this here: curfew reload && curfew doctor"}, nil
}

// laterSteps returns all parts but the authority.
func (v server) laterSteps(path string, s *config.Service) []Step {
	var steps []Step
	for i, part := range v.parts(path, s) {
		steps = append(steps, Step{part, i + 2})
	}
	return steps
}

// each returns a line for each account. Package config allows only names that need no escapes within quotes.
func each(accounts []string, line string) string {
	var all strings.Builder
	for _, name := range accounts {
		all.WriteString(strings.ReplaceAll(line, "ACCOUNT", name) + "\n")
	}
	return all.String()
}

// keepAuthorities returns the step that copies the server's present authorities to path. A server reads only one such
// file. The shell command ask prints the name of that file, if there is one.
//
// It copies only certificates. The file can also have a private key, and that of MySQL ends with a zero byte, at which
// OpenSSL stops reading.
func keepAuthorities(path, where, ask string) Part {
	return Part{"other-authorities",
		"Copy the CAs that the server currently trusts into that file, so that their clients can still connect.\n" + where +
			"\nIf it prints an error, stop here. Without this copy, the next steps would lock out existing applications.",
		ask + " |\n    grep -vxF -e '' -e " + path + ` | xargs -rd '\n' awk '/BEGIN.*CERTIFICATE/,/END.*CERTIFICATE/' >> ` +
			path + "\n"}
}
