// SPDX-License-Identifier: Apache-2.0

package portrefusal

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// Names are from "Frontend/Backend Protocol" in PostgreSQL's manual.
const (
	cancelRequest = 80877102
	sslRequest    = 80877103
	gssRequest    = 80877104

	tlsHandshake = 0x16 // the first byte of a client that starts TLS at once
	maxRequests  = 3    // for GSS, for TLS, and then the StartupMessage
)

// Error codes from appendix A of that manual.
const (
	// After cannotConnectNow, libpq does not try again without TLS, and pg_isready does not report a working server.
	cannotConnectNow = "57P03"
	// After these two, connection pools drop a connection.
	adminShutdown     = "57P01"
	connectionFailure = "08006"
)

// Postgres is a Func. Clients hide an error that answers their request for TLS, and some go on only with TLS. So it
// accepts that request, with a certificate that proves nothing. It asks for no password.
func Postgres(program net.Conn, why Reason) error {
	first := bufio.NewReader(program)
	start, err := first.Peek(1)
	if err != nil {
		return err
	}

	program = &bufferedConn{program, first}
	if start[0] == tlsHandshake {
		program = acceptTLS(program)
	}

	for range maxRequests {
		var request struct{ Length, Code uint32 }
		if err := binary.Read(program, binary.BigEndian, &request); err != nil {
			return err
		}

		switch request.Code {
		case cancelRequest: // it gets no answer
			return nil
		case gssRequest:
			_, err = io.WriteString(program, "N")
		case sslRequest:
			_, err = io.WriteString(program, "S")
			program = acceptTLS(program)
		default:
			return fatal(program, cannotConnectNow, why)
		}
		if err != nil {
			return err
		}
	}
	return errors.New("not the PostgreSQL protocol")
}

// PostgresTail is the number of bytes that EndPostgres needs.
const PostgresTail = 6

// EndPostgres tells a program why its connection has broken, if the last bytes that it has got are a ReadyForQuery.
// Other database clients connect again by themselves, and then show a refusal, but psql does not.
func EndPostgres(program io.Writer, last [PostgresTail]byte, why Reason) error {
	if string(last[:PostgresTail-1]) != "Z\x00\x00\x00\x05" {
		return nil
	}

	if why.Denied {
		return fatal(program, adminShutdown, why)
	}
	return fatal(program, connectionFailure, why)
}

// fatal sends an ErrorResponse.
func fatal(program io.Writer, code string, why Reason) error {
	const lengthSize = 4

	fields := "SFATAL\x00" + "VFATAL\x00" + "C" + code + "\x00" + "M" + why.String() + "\x00" + "\x00"
	message := binary.BigEndian.AppendUint32([]byte{'E'}, uint32(lengthSize+len(fields)))
	_, err := program.Write(append(message, fields...))
	return err
}

// bufferedConn reads a connection through a buffer.
type bufferedConn struct {
	net.Conn
	buffer *bufio.Reader
}

func (c *bufferedConn) Read(p []byte) (int, error) { return c.buffer.Read(p) }

func acceptTLS(program net.Conn) net.Conn {
	return tls.Server(program, &tls.Config{
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate() },
		NextProtos:             []string{"postgresql"},
		SessionTicketsDisabled: true,
	})
}

// certificate has a name that explains itself, because a client that checks it may show only that.
var certificate = sync.OnceValues(func() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate key: %w", err)
	}

	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "not connected; to see why, run: curfew status"},
		NotBefore: time.Now().AddDate(0, 0, -1),
		NotAfter:  time.Now().AddDate(10, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
})
