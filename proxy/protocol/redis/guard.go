// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// guard keeps a connection in its account: AUTH and RESET never reach the server, and HELLO only without its AUTH. The
// server must not find a command that the guard has missed. So whatever it cannot read for certain ends the connection.
type guard struct {
	account  string
	accounts []string // all of the service
}

var (
	errIncomplete = errors.New("the command is incomplete")
	errUnreadable = &wire.AccountError{Message: "with an account, a command must use RESP or start with a plain word",
		Hint: "Use a client that speaks RESP."}
	errNoAnswer = errors.New("a login command arrived when its reply couldn't be sent in order")
)

// guardCommand looks at the command that begins in p. It returns false if the tracker should go on with it.
func (t *tracker) guardCommand(p []byte) (_ wire.Step, taken bool) {
	c, err := readLoginCommand(p)
	switch {
	case errors.Is(err, errIncomplete):
		return wire.Step{}, true
	case err != nil:
		return wire.Step{Err: err}, true
	case c.size == 0:
		return wire.Step{}, false
	}
	reply := "+OK\r\n" // for a password that is left over
	switch g := t.guard; {
	case c.refusal != "":
		reply = "-ERR curfew: " + c.refusal + "\r\n"
	case c.user != g.account && slices.Contains(g.accounts, c.user), t.inMulti:
		reply = "-ERR curfew: " + wire.FixedAccount + "\r\n"
	case c.hello != nil:
		t.command, t.words = ordinary, int32(len(c.hello))
		t.complete()
		return wire.Step{Drop: c.size, Send: appendCommand(nil, c.hello), Use: wire.Work}, true
	}
	switch {
	case t.lost, t.repliesOff, t.skipsReply:
		return wire.Step{Err: errNoAnswer}, true
	case t.answered < t.sent, !t.replies.between():
		return wire.Step{Wait: true}, true
	}
	return wire.Step{Drop: c.size, Reply: []byte(reply), Use: wire.Work}, true
}

// loginCommand is a command that could change the user of a connection.
type loginCommand struct {
	size    int      // in bytes; 0 for all other commands
	user    string   // that it names, or ""
	hello   []string // the words of a HELLO without its AUTH; nil for other commands
	refusal string   // why it is never allowed, or ""
}

// readLoginCommand reads the command at the start of p, as far as necessary.
func readLoginCommand(p []byte) (c loginCommand, err error) {
	name, err := readName(p)
	if err != nil {
		return c, err
	}
	is := func(command string) bool { return bytes.EqualFold(name, []byte(command)) }
	replicates := is("sync") || is("psync") || is("replconf") // no command can be read after these
	if !is("auth") && !is("hello") && !is("reset") && !replicates {
		return c, nil
	}
	words, size, err := readWords(p)
	if err != nil {
		return c, err
	}
	switch c.size = size; {
	case replicates:
		c.refusal = "a connection that uses an account can't replicate the server."
	case is("reset"):
		c.refusal = wire.FixedAccount
	case is("hello"):
		c.readHello(words)
	case len(words) > 2:
		c.user = words[1]
	}
	return c, nil
}

// readHello reads HELLO [version [AUTH user password] [SETNAME name]].
func (c *loginCommand) readHello(words []string) {
	n := min(2, len(words))
	c.hello = slices.Clone(words[:n])
	for options := words[n:]; len(options) > 0; {
		switch {
		case strings.EqualFold(options[0], "auth") && len(options) >= 3:
			c.user, options = options[1], options[3:]
		case strings.EqualFold(options[0], "setname") && len(options) >= 2:
			c.hello, options = append(c.hello, "SETNAME", options[1]), options[2:]
		default:
			c.refusal = "syntax error in HELLO."
			return
		}
	}
}

// readName returns the name of the command at the start of p, or its first bytes if it is longer than maxWord.
func readName(p []byte) (name []byte, err error) {
	if p[0] != '*' {
		line, _, complete := bytes.Cut(p, []byte("\n"))
		name, _, _ = bytes.Cut(bytes.TrimSuffix(line, []byte("\r")), []byte(" "))
		switch {
		case slices.ContainsFunc(name, notInName), len(name) == 0 && len(bytes.TrimSpace(line)) > 0,
			bytes.IndexByte(line, 0) >= 0:
			return nil, errUnreadable
		case !complete:
			return nil, errIncomplete
		}
		return name, nil
	}
	count, rest, err := readHeader(p, '*')
	if err != nil || count == 0 {
		return nil, err
	}
	size, rest, err := readHeader(rest, '$')
	size = min(size, maxWord)
	switch {
	case err != nil:
		return nil, err
	case len(rest) < size:
		return nil, errIncomplete
	case bytes.IndexByte(rest[:size], 0) >= 0: // the server compares names only up to there
		return nil, errUnreadable
	}
	return rest[:size], nil
}

// notInName reports the bytes that can be quotes, escapes or blanks in an inline command.
func notInName(c byte) bool { return c <= ' ' || c > '~' || c == '"' || c == '\'' || c == '\\' }

// readHeader reads a line with a type and a number.
func readHeader(p []byte, typ byte) (n int, rest []byte, err error) {
	end := bytes.IndexByte(p, '\n') + 1
	if end == 0 {
		return 0, nil, errIncomplete
	}
	n, ok := number(p[:end])
	if !ok || p[0] != typ || p[end-2] != '\r' {
		return 0, nil, errUnreadable
	}
	return n, p[end:], nil
}

// readWords returns the words and the size of a command whose name readName has returned.
func readWords(p []byte) (words []string, size int, err error) {
	if p[0] != '*' {
		line, _, _ := bytes.Cut(p, []byte("\n"))
		return strings.Fields(string(line)), len(line) + len("\n"), nil
	}
	count, rest, err := readHeader(p, '*')
	for ; err == nil && count > 0; count-- {
		var n int
		if n, rest, err = readHeader(rest, '$'); err == nil && len(rest) < n+len("\r\n") {
			err = errIncomplete
		}
		if err == nil {
			words, rest = append(words, string(rest[:n])), rest[n+len("\r\n"):]
		}
	}
	return words, len(p) - len(rest), err
}
