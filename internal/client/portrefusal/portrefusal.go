// SPDX-License-Identifier: Apache-2.0

// Package portrefusal tells a program on a local port, in the program's own protocol, why its connection was refused.
// It only does so when the agent can't, because the session has ended or the agent is unreachable. It's unaware of
// sessions.
package portrefusal

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/curfew-proxy/curfew/internal/service/kubeapi"
	"github.com/curfew-proxy/curfew/internal/service/mongorefusal"
	"github.com/curfew-proxy/curfew/internal/service/sshrefusal"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Reason is why a connection is refused, or has ended.
type Reason struct {
	Text string
	Hint string // may be empty
	// Denied means that the user lacks access. Otherwise another attempt can succeed.
	Denied bool
}

// String returns the text and the hint as one line that is safe in every protocol.
func (r Reason) String() string {
	text, hint := listing.FitLine(r.Text, r.Hint)
	if hint == "" {
		return text
	}
	return text + "; " + hint
}

// Func refuses a program that has got no byte yet. It reads from the start of the program's stream, as far as the
// protocol needs that. The caller must set a deadline. Afterwards it must read the rest, and close without a reset.
type Func func(program net.Conn, why Reason) error

// SSH is a Func.
func SSH(program net.Conn, why Reason) error {
	_, err := program.Write(sshrefusal.Message(why.String()))
	return err
}

// Error numbers of MySQL and MariaDB. The agent uses the same.
const (
	mysqlAccessDenied = 1045
	mysqlUnreachable  = 1429
)

// MySQL is a Func. It sends an ERR packet in place of the greeting.
func MySQL(program net.Conn, why Reason) error {
	number := uint16(mysqlUnreachable)
	if why.Denied {
		number = mysqlAccessDenied
	}

	body := binary.LittleEndian.AppendUint16([]byte{0xff}, number)
	body = append(body, why.String()...)
	header := binary.LittleEndian.AppendUint32(nil, uint32(len(body))) // the last byte is the sequence number
	_, err := program.Write(append(header, body...))
	return err
}

// MongoDB is a Func. It responds to the driver's hello.
func MongoDB(program net.Conn, why Reason) error {
	header := make([]byte, mongorefusal.HeaderSize)
	if _, err := io.ReadFull(program, header); err != nil {
		return fmt.Errorf("read request: %w", err)
	}

	_, err := program.Write(mongorefusal.Message(header, why.String()))
	return err
}

// maxRequestHead limits what HTTP reads.
const maxRequestHead = 64 << 10

// HTTP is a Func. It never answers 401, because git would ask for a password.
func HTTP(program net.Conn, why Reason) error { return answerRequest(program, why, plainText) }

// Kubernetes is a Func. It answers with a Status.
func Kubernetes(program net.Conn, why Reason) error {
	return answerRequest(program, why, kubeapi.Failure)
}

// failure makes the answer to an HTTP request.
type failure func(message string, denied bool) (code int, h http.Header, body []byte)

func plainText(message string, denied bool) (code int, h http.Header, body []byte) {
	code = http.StatusServiceUnavailable
	if denied {
		code = http.StatusForbidden
	}

	h = http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "X-Content-Type-Options": {"nosniff"}}
	return code, h, []byte(message + "\n")
}

func answerRequest(program net.Conn, why Reason, answer failure) error {
	request, err := http.ReadRequest(bufio.NewReader(io.LimitReader(program, maxRequestHead)))
	if err != nil {
		return fmt.Errorf("read request: %w", err)
	}

	message := why.String()
	if !isLocal(request.Host) { // a web page can point its own name to this port, and then read the answer
		message = "curfew: this port isn't connected to its service; run `curfew status`"
	}

	code, header, body := answer(message, why.Denied)
	response := http.Response{
		StatusCode: code, ProtoMajor: 1, ProtoMinor: 1, Request: request, Close: true, Header: header,
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	return response.Write(program)
}

func isLocal(hostAndPort string) bool {
	host := (&url.URL{Host: hostAndPort}).Hostname()
	_, notAnAddress := netip.ParseAddr(host)
	return notAnAddress == nil || strings.EqualFold(host, "localhost")
}
