// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// maxMySQLLogin is the maximum length of a packet before the login is complete.
	maxMySQLLogin = 64 << 10
	// maxMySQLSteps limits the packets of a login.
	maxMySQLSteps = 16
	// maxMySQLProof is the maximum length of a proof in a response. Its length is one byte, and more than 250 has another meaning.
	maxMySQLProof = 250
)

// newMySQLSalt returns random bytes without zeros, because they are sent as a string.
func newMySQLSalt() []byte {
	salt := make([]byte, mysqlSalt)
	_, _ = rand.Read(salt) // never fails
	for i := range salt {
		salt[i] = salt[i]%94 + 33
	}
	return salt
}

// packets reads and writes whole MySQL packets, and counts their sequence numbers.
type packets struct {
	leg      leg
	rest     []byte
	sequence byte
}

func (p *packets) read() ([]byte, error) {
	for {
		if len(p.rest) >= 4 {
			n := mysqlLength(p.rest)
			if n > maxMySQLLogin {
				return nil, errors.New("packet too long")
			}
			if len(p.rest) >= 4+n {
				body := p.rest[4 : 4+n]
				p.sequence = p.rest[3] + 1
				p.rest = p.rest[4+n:]
				return body, nil
			}
		}
		c, err := p.leg.read()
		if err != nil {
			return nil, err
		}
		for _, s := range c.spans {
			p.rest = append(p.rest, c.mem[s.off:s.off+s.n]...)
		}
		c.free()
	}
}

func (p *packets) write(body []byte) error {
	err := writeBytes(p.leg, mysqlPacket(p.sequence, body))
	p.sequence++
	return err
}

// mysqlLogin logs the client in at the upstream. Both sockets belong to the session already. Greeted says that the proxy has greeted the
// client.
func (c *conn) mysqlLogin(clientLeg leg, upstreamLeg *leg, greeted bool) error {
	until := time.Now().Add(c.service.Upstream.Timeout)
	c.setDeadline(until)
	c.setUpstreamDeadline(until)
	defer c.setUpstreamDeadline(time.Time{})
	defer c.setDeadline(time.Time{})
	client, upstream := &packets{leg: clientLeg}, &packets{leg: *upstreamLeg}
	p, err := upstream.read()
	if err != nil {
		return fmt.Errorf("greeting of the upstream: %w", err)
	}
	if c.greeting, err = parseMySQLGreeting(p); err != nil {
		return err
	}
	c.service.mysql.Store(c.greeting)
	if err := c.checkMySQLPlugin(c.greeting.plugin); err != nil {
		return err
	}
	response, failed := c.mysqlResponse(client, greeted)
	if failed != nil {
		response = c.failedMySQLResponse()
	}
	if c.service.Upstream.TLS != nil {
		if err := upstream.write(response[:32]); err != nil { // SSLRequest
			return err
		}
		ctx, cancel := context.WithDeadline(context.Background(), until)
		defer cancel()
		if upstream.leg, err = c.dialTLS(ctx, socketOf(upstream.leg)); err != nil {
			return err
		}
		*upstreamLeg = upstream.leg
		c.setUpstreamDeadline(until)
	}
	if err := errors.Join(failed, upstream.write(response)); err != nil {
		return err
	}
	if err := c.mysqlAuthenticate(client, upstream); err != nil {
		return err
	}
	if len(client.rest)+len(upstream.rest) > 0 {
		return errors.New("bytes behind the login")
	}
	return nil
}

// mysqlResponse returns the client's response to the greeting of the upstream.
func (c *conn) mysqlResponse(client *packets, greeted bool) ([]byte, error) {
	g := c.greeting
	secure := c.service.Upstream.TLS != nil
	if !greeted {
		own := *g
		own.capabilities &^= mysqlSSL | mysqlWithoutRelay
		if err := client.write(own.packet()); err != nil {
			return nil, err
		}
	}
	p, err := client.read()
	if err != nil {
		return nil, fmt.Errorf("response of the client: %w", err)
	}
	r, err := parseMySQLResponse(p)
	if err != nil {
		return nil, err
	}
	if greeted {
		if err := client.write(append(append(append([]byte{mysqlEOF}, g.plugin...), 0), append(bytes.Clone(g.salt), 0)...)); err != nil {
			return nil, err
		}
		if p, err = client.read(); err != nil {
			return nil, fmt.Errorf("proof of the client: %w", err)
		}
		if len(p) > maxMySQLProof {
			return nil, errMySQLResponse
		}
		r.proof, r.plugin = bytes.Clone(p), g.plugin
	}
	r.capabilities &= g.capabilities &^ mysqlWithoutRelay
	if r.capabilities &^= mysqlSSL; secure {
		r.capabilities |= mysqlSSL
	}
	return r.packet(), nil
}

// clearTextPlugins are the methods with which a client sends its password or token as it is, because its connection to the proxy has TLS.
var clearTextPlugins = []string{"mysql_clear_password", "sha256_password", "dialog", "authentication_openid_connect_client"}

// checkMySQLPlugin refuses a method that would send the password in clear text to the upstream.
func (c *conn) checkMySQLPlugin(plugin string) error {
	if c.service.Upstream.TLS == nil && slices.Contains(clearTextPlugins, plugin) {
		return fmt.Errorf("the upstream asks for the password in clear text (%s): use upstream_tls", plugin)
	}
	return nil
}

// failedMySQLResponse returns a response without a user, for a client that has gone. A server counts interrupted logins, but not refused ones,
// and after some it refuses all connections from the gateway (max_connect_errors).
func (c *conn) failedMySQLResponse() []byte {
	const protocol41 = 1 << 9
	r := mysqlResponse{capabilities: protocol41 | mysqlSecure, fixed: make([]byte, 28)}
	if r.fixed[4] = c.greeting.charset; c.service.Upstream.TLS != nil {
		r.capabilities |= mysqlSSL
	}
	return r.packet()
}

// mysqlAuthenticate passes the packets of the login on, until the upstream accepts or refuses the client.
func (c *conn) mysqlAuthenticate(client, upstream *packets) error {
	salt := c.greeting.salt
	for range maxMySQLSteps {
		p, err := upstream.read()
		if err != nil {
			return fmt.Errorf("login at the upstream: %w", err)
		}
		if len(p) > 0 && p[0] == mysqlEOF { // AuthSwitchRequest
			plugin, data, _ := cutZero(p[1:])
			if err := c.checkMySQLPlugin(string(plugin)); err != nil {
				return err
			}
			if len(data) >= mysqlSalt {
				salt = data[:mysqlSalt]
			}
		}
		if err := client.write(p); err != nil {
			return err
		}
		switch {
		case len(p) == 0:
			return errors.New("an empty packet from the upstream")
		case p[0] == mysqlOK:
			return nil
		case p[0] == mysqlErr:
			return fmt.Errorf("the upstream refuses the login: %q", mysqlErrorText(p))
		case p[0] == mysqlMore && len(p) == 2 && p[1] == fastAuthOK:
			continue // OK follows
		}
		answer, err := client.read()
		if err != nil {
			_ = upstream.write(nil) // as in failedMySQLResponse
			return fmt.Errorf("login of the client: %w", err)
		}
		if p[0] == mysqlMore && len(p) == 2 && p[1] == fullAuth && c.service.Upstream.TLS == nil {
			if answer, err = encryptPassword(upstream, answer, salt); err != nil {
				return err
			}
		}
		if err := upstream.write(answer); err != nil {
			return err
		}
	}
	return errors.New("the login has too many steps")
}

// Messages of caching_sha2_password.
const (
	publicKeyRequest = 2
	fastAuthOK       = 3
	fullAuth         = 4
)

// encryptPassword encrypts a password for an upstream without TLS. The client has sent it in clear text, because its own connection has TLS.
func encryptPassword(upstream *packets, password, salt []byte) ([]byte, error) {
	if err := upstream.write([]byte{publicKeyRequest}); err != nil {
		return nil, err
	}
	p, err := upstream.read()
	if err != nil {
		return nil, fmt.Errorf("public key of the upstream: %w", err)
	}
	block, _ := pem.Decode(p[min(1, len(p)):])
	if block == nil {
		return nil, errors.New("the upstream has no public key for passwords: use upstream_tls")
	}
	parsed, err := x509.ParsePKIXPublicKey(block.Bytes)
	key, ok := parsed.(*rsa.PublicKey)
	if err != nil || !ok {
		return nil, fmt.Errorf("public key of the upstream: %T, %w", parsed, err)
	}
	mixed := bytes.Clone(password)
	for i := range mixed {
		mixed[i] ^= salt[i%len(salt)]
	}
	return rsa.EncryptOAEP(sha1.New(), rand.Reader, key, mixed, nil)
}

// mysqlResponse is a HandshakeResponse41.
type mysqlResponse struct {
	capabilities uint32
	fixed        []byte // maximum length of a packet, character set, reserved
	user, proof  []byte
	database     []byte // nil if there is none
	plugin       string
	rest         []byte // attributes of the connection, and what else follows
}

var errMySQLResponse = errors.New("not a response of MySQL's protocol 4.1")

func parseMySQLResponse(p []byte) (r mysqlResponse, err error) {
	if len(p) < 32 {
		return r, errMySQLResponse
	}
	r.capabilities = binary.LittleEndian.Uint32(p)
	r.fixed = bytes.Clone(p[4:32])
	user, rest, ok := cutZero(p[32:])
	if !ok || len(rest) == 0 || r.capabilities&mysqlSecure == 0 {
		return r, errMySQLResponse
	}
	r.user = bytes.Clone(user)
	n := int(rest[0])
	if n > maxMySQLProof || len(rest) < 1+n {
		return r, errMySQLResponse
	}
	r.proof, rest = bytes.Clone(rest[1:1+n]), rest[1+n:]
	if r.capabilities&mysqlConnectDB != 0 {
		var database []byte
		if database, rest, ok = cutZero(rest); !ok {
			return r, errMySQLResponse
		}
		r.database = bytes.Clone(database)
	}
	if r.capabilities&mysqlPluginAuth != 0 {
		plugin, after, ok := cutZero(rest)
		if !ok {
			plugin, after = rest, nil // some clients leave the last zero out
		}
		r.plugin, rest = string(plugin), after
	}
	r.rest = bytes.Clone(rest)
	return r, nil
}

func (r *mysqlResponse) packet() []byte {
	p := append(binary.LittleEndian.AppendUint32(nil, r.capabilities), r.fixed...)
	p = append(append(p, r.user...), 0)
	p = append(append(p, byte(len(r.proof))), r.proof...)
	if r.capabilities&mysqlConnectDB != 0 {
		p = append(append(p, r.database...), 0)
	}
	if r.capabilities&mysqlPluginAuth != 0 {
		p = append(append(p, r.plugin...), 0)
	}
	return append(p, r.rest...)
}

// cutZero cuts a string that ends with a zero byte.
func cutZero(p []byte) (text, rest []byte, ok bool) { return bytes.Cut(p, []byte{0}) }
