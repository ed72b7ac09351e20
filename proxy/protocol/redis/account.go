// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// waitStep is how often the proxy looks whether it should go on waiting for the first command.
const waitStep = time.Second

// defaultUser is the user of a new connection, and the only one before Redis 6.
const defaultUser = "default"

// startAs is Start for a service with accounts.
func startAs(s *wire.Setup) (wire.Tracker, error) {
	asked, err := namedUser(s)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(s.Accounts, asked) {
		asked = ""
	}
	a, err := s.Account(asked)
	if err != nil {
		return nil, err
	}
	server, err := s.Dial()
	if err != nil {
		return nil, err
	}
	_ = server.SetDeadline(time.Now().Add(s.Timeout)) // fails on a closed socket only
	if err := logInAs(a, server, s.ServerTLS); err != nil {
		return nil, err
	}
	return &tracker{serverTLS: s.ServerTLS, guard: &guard{a.Name, s.Accounts}}, s.Admit(server)
}

// namedUser returns the user in the client's first command, or "". It leaves the command unread. Pools open connections
// long before their first use, so it waits for as long as s.KeepWaiting says.
func namedUser(s *wire.Setup) (string, error) {
	client := s.Client
	_ = client.SetDeadline(time.Now().Add(waitStep))
	defer client.SetDeadline(time.Time{})

	for have := 0; have <= wire.MaxLookahead; {
		p, err := client.Peek(have + 1)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			if wait, err := s.KeepWaiting(); !wait {
				return "", err
			}
			_ = client.SetDeadline(time.Now().Add(waitStep))
			continue
		}
		if err != nil {
			return "", err
		}
		c, err := readLoginCommand(p)
		if !errors.Is(err, errIncomplete) {
			return c.user, err
		}
		have = len(p)
	}
	return "", nil
}

// logInAs logs in on a new connection, before the client's first command.
func logInAs(a *wire.Account, server wire.Conn, withTLS bool) error {
	if withTLS {
		server.Present(func() *tls.Certificate { return a.Certificate })
		if _, err := server.StartTLS(); err != nil {
			return err
		}
	}
	proof, want := []string{"AUTH", a.Name, a.Password}, "+OK"
	if a.Certificate != nil { // a name that the server does not know silently leads to its default user
		proof, want = []string{"ACL", "WHOAMI"}, a.Name
	} else if a.Name == defaultUser {
		proof = []string{"AUTH", a.Password}
	}
	replies, err := ask(server, proof, []string{"CLIENT", "SETNAME", a.Holder}) // the server may forbid the name
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", wire.ErrServer, err)
	case replies[0] == want:
		return nil
	case a.Certificate != nil && (replies[0] == defaultUser || strings.HasPrefix(replies[0], "-NOAUTH")):
		return a.Refused("it doesn't accept the certificate for that user")
	}
	if quote := strings.IndexAny(replies[0], "'`"); quote >= 0 && a.Password != "" { // an error can repeat the arguments
		replies[0] = replies[0][:quote]
	}
	return a.Refused(strings.TrimPrefix(replies[0], "-"))
}

// ask sends commands whose replies are one line or one string each. Lines come with their type, and strings without.
// It returns fewer replies if the server has closed the connection after an error.
func ask(server wire.Conn, commands ...[]string) (replies []string, err error) {
	var request []byte
	for _, words := range commands {
		request = appendCommand(request, words)
	}
	if _, err := server.Write(request); err != nil {
		return nil, err
	}
	for range commands {
		reply, err := readLine(server)
		if err == nil && strings.HasPrefix(reply, "$") {
			reply, err = readLine(server)
		}
		if err != nil && len(replies) > 0 && strings.HasPrefix(replies[0], "-") {
			break
		}
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

func readLine(server wire.Stream) (string, error) {
	for have := 0; have < maxLine; {
		p, err := server.Peek(have + 1)
		if err != nil {
			return "", err
		}
		if line, _, found := bytes.Cut(p, []byte("\r\n")); found {
			defer server.Discard(len(line) + len("\r\n"))
			return string(line), nil
		}
		have = len(p)
	}
	return "", errors.New("a reply is too long")
}

func appendCommand(b []byte, words []string) []byte {
	b = fmt.Appendf(b, "*%d\r\n", len(words))
	for _, word := range words {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(word), word)
	}
	return b
}

// Try logs in as an account. Then it checks that neither the account nor the default user takes any password, and that
// the account cannot read the server's passwords.
func Try(t wire.Trial) error {
	server, err := t.Dial()
	if err != nil {
		return err
	}
	defer server.Close()
	if err := logInAs(t.Account, server, t.ServerTLS); err != nil {
		return err
	}
	for _, user := range []string{t.Account.Name, defaultUser} {
		replies, err := ask(server, []string{"AUTH", user, "curfew doctor"})
		if err != nil {
			return fmt.Errorf("%w: %w", wire.ErrServer, err)
		}
		if replies[0] == "+OK" {
			return &wire.WayAround{Finding: "the server's " + user + " user doesn't require a password",
				Remedy: "give that user a password, or disable it if no application uses it"}
		}
	}
	replies, err := ask(server, []string{"CONFIG", "GET", "requirepass"}) // the last command: its reply can be longer
	if err == nil && strings.HasPrefix(replies[0], "*") {
		return &wire.WayAround{Finding: "the account can run CONFIG, so its users can read and set the server's password",
			Remedy: "use an ACL user with -@admin, or disable the command with: rename-command CONFIG \"\""}
	}
	return err
}
