// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package signer requests account certificates from the privileged process, the only one that holds the service CAs'
// keys. Server runs in that process, and Client runs in the proxy process. The package doesn't decide who may use an
// account.
//
// Each request opens its own connection to a socket in the run directory, so an upgrade has nothing to hand over and
// old proxy processes can reach the new program.
package signer

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// SocketPath returns the path of the server's socket.
func SocketPath(runDir string) string { return filepath.Join(runDir, config.SignerSocket) }

// Request asks for a certificate.
type Request struct {
	Service  string // with a connector: SERVICE.CONNECTOR
	Accounts []string
	Key      *ecdsa.PublicKey // on P-256
	User
	// Cancel says that the certificate is for stopping statements, which also happens when a reload removes its account.
	Cancel bool
}

// User names the person in a certificate and its record. Only the proxy process vouches for these names.
type User struct {
	Session               session.ID
	Name, Issuer, Subject string
}

// UserOf returns the user of a session.
func UserOf(s *session.Session) User {
	return User{s.ID, s.Identity.Verified().Label(), s.Identity.Issuer, s.Identity.Subject}
}

// A request is a header, and an account for each of header.Accounts. The name of a connector can follow, in the form of an
// account. Texts are filled up with zero bytes. The answer is answerSigned and the certificate, or answerRefused and
// the reason.
type (
	header struct {
		Version               uint8
		Cancel                bool
		Accounts              uint16
		Key                   [65]byte // an uncompressed point
		Session               session.ID
		Service               [64]byte
		Name, Issuer, Subject [256]byte
	}
	account [config.MaxAccountName]byte
)

const (
	version    = 1
	maxMessage = 32 << 10

	answerSigned  = 0
	answerRefused = 1
)

var errKeyType = errors.New("the key is not on the P-256 curve")

func (r *Request) encode() ([]byte, error) {
	h := header{Version: version, Cancel: r.Cancel, Accounts: uint16(len(r.Accounts)), Session: r.Session}
	point, err := r.Key.Bytes()
	if err != nil || r.Key.Curve != elliptic.P256() {
		return nil, errKeyType
	}
	copy(h.Key[:], point)
	copy(h.Service[:], servicename.Plain(r.Service))
	copy(h.Name[:], r.Name)
	copy(h.Issuer[:], r.Issuer)
	copy(h.Subject[:], r.Subject)
	accounts := make([]account, len(r.Accounts))
	for i, name := range r.Accounts {
		copy(accounts[i][:], name)
	}
	if connector := servicename.Host(r.Service); connector != "" {
		accounts = append(accounts, account{})
		copy(accounts[len(r.Accounts)][:], connector)
	}
	b, err := binary.Append(nil, binary.LittleEndian, &h)
	if err != nil {
		return nil, err
	}
	return binary.Append(b, binary.LittleEndian, accounts)
}

func decode(message []byte) (r Request, err error) {
	var h header
	n, err := binary.Decode(message, binary.LittleEndian, &h)
	end := n + int(h.Accounts)*len(account{})
	switch {
	case len(message) > 0 && message[0] != version:
		return r, errors.New("the request is from another version of Curfew: restart the agent")
	case err != nil, h.Accounts > config.MaxAccounts, len(message) != end && len(message) != end+len(account{}):
		return r, fmt.Errorf("a request of %d bytes", len(message))
	}
	r = Request{Service: text(h.Service[:]), Cancel: h.Cancel,
		User: User{h.Session, text(h.Name[:]), text(h.Issuer[:]), text(h.Subject[:])}}
	if len(message) > end {
		r.Service += "." + text(message[end:])
	}
	for rest := message[n:end]; len(rest) > 0; rest = rest[len(account{}):] {
		r.Accounts = append(r.Accounts, text(rest[:len(account{})]))
	}
	if r.Key, err = ecdsa.ParseUncompressedPublicKey(elliptic.P256(), h.Key[:]); err != nil {
		return r, errKeyType
	}
	return r, nil
}

// text returns a field as one printable line.
func text(field []byte) string {
	field, _, _ = bytes.Cut(field, []byte{0})
	return display.Printable(strings.ToValidUTF8(string(field), "?"), '?')
}
