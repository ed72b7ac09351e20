// SPDX-License-Identifier: Apache-2.0

package portrefusal

import (
	"bufio"
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

const (
	maxCommands  = 100
	commandPause = 250 * time.Millisecond // after which a client has no further command
)

// Redis is a Func. It answers each command with the error, because clients such as ioredis ignore errors of the first
// commands that they send. The first answer does not wait for its command.
func Redis(program net.Conn, why Reason) error {
	reply := "-ERR " + why.String() + "\r\n"
	if _, err := io.WriteString(program, reply); err != nil {
		return err
	}

	commands := bufio.NewReader(program)
	for n := range maxCommands {
		_ = program.SetReadDeadline(time.Now().Add(commandPause)) // fails on a closed connection only
		if skipCommand(commands) != nil {
			break
		}
		if n == 0 {
			continue
		}
		if _, err := io.WriteString(program, reply); err != nil {
			return err
		}
	}
	return nil
}

// skipCommand reads an array of bulk strings, or an inline command.
func skipCommand(r *bufio.Reader) error {
	arguments, err := readLength(r, "*")
	if errors.Is(err, errNoLength) {
		return nil
	}

	for ; err == nil && arguments > 0; arguments-- {
		var size int
		size, err = readLength(r, "$")
		if err == nil {
			_, err = r.Discard(size + len("\r\n"))
		}
	}
	return err
}

var errNoLength = errors.New("the line has no length")

// readLength reads a line such as "*3".
func readLength(r *bufio.Reader, kind string) (int, error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return 0, err
	}

	digits, hasKind := strings.CutPrefix(strings.TrimSpace(string(line)), kind)
	n, err := strconv.ParseUint(digits, 10, 30)
	if !hasKind || err != nil {
		return 0, errNoLength
	}
	return int(n), nil
}
