// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"crypto/fips140"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// holderAttribute names the person in performance_schema.session_connect_attrs.
const holderAttribute = "curfew_user"

// authenticateAs logs in as the account that the client's user name chooses, and returns the server's OK. The client's
// own proof counts for nothing.
func (h *Handler) authenticateAs(s *wire.Setup, srv *server, c credentials, withTLS bool) (ok []byte, err error) {
	a, err := s.Account(c.user)
	if err != nil {
		return nil, err
	}
	_ = srv.SetDeadline(time.Now().Add(s.Timeout))
	if ok, err = h.Service.logInAs(a, srv, c, withTLS); err != nil {
		return nil, err
	}
	srv.relogin = newRelogin(a, c.user, srv.greeting.capabilities)
	if c.awaitsFastOK() {
		err = h.sequence.write(s.Client, fastAuthOK)
	}
	return ok, err
}

// awaitsFastOK reports whether the client waits for fastAuthOK before the OK.
func (c *credentials) awaitsFastOK() bool {
	return c.plugin == cachingSHA2 && len(c.proof) == proofSizes[cachingSHA2]
}

// loginErrors are the numbers with which servers refuse an account or its proof.
var loginErrors = []uint16{accessDenied.number, 1524, 1698, 1862, 3118, 3159, 3955, 4151}

// logInAs logs in on a connection that was greeted, with the other settings of c. It returns the server's OK.
func (s *Service) logInAs(a *wire.Account, srv *server, c credentials, withTLS bool) (ok []byte, err error) {
	if a.Certificate != nil {
		done, refused := s.trust.begin()
		if refused != nil {
			return nil, refused
		}
		defer func() { done(srv.phase == loggedIn, errors.Is(err, wire.ErrDistrust)) }()
		srv.Present(func() *tls.Certificate { return a.Certificate })
	}
	c.user, c.plugin, c.proof = a.Name, noPlugin, nil
	c.capabilities = c.capabilities&^clientMultiFactor | srv.greeting.capabilities&(clientConnectAttrs|clientLenencAuth)
	c.attributes = withHolder(c.attributes, a.Holder)
	srv.auth.clientTLS = true // the proxy gives the password itself, as such a client does
	if err := srv.respond(c, withTLS); err != nil {
		return nil, err
	}
	ok, err = srv.prove(a)
	if r, is := errors.AsType[*reported](err); is && slices.Contains(loginErrors, r.number) {
		err = a.Refused(r.text)
	}
	return ok, err
}

// withHolder returns the client's connection attributes behind that for the holder, which the client cannot set.
func withHolder(attributes []byte, holder string) []byte {
	all := appendCounted(appendCounted(nil, []byte(holderAttribute)), []byte(holder))
	for f := (fields{rest: attributes}); len(f.rest) > 0; {
		name, value := f.bytes(f.length()), f.bytes(f.length())
		if !f.short && string(name) != holderAttribute {
			all = appendCounted(appendCounted(all, name), value)
		}
	}
	return all
}

// prove answers the server's questions with the password of an account, which may be empty.
func (s *server) prove(a *wire.Account) (ok []byte, err error) {
	for {
		body, err := s.receive()
		if err != nil || s.phase == loggedIn {
			return body, err
		}
		if !s.auth.asked {
			continue
		}
		proof, err := s.auth.proofOf(a.Password)
		if err != nil {
			return nil, a.RefusedMethod(err.Error())
		}
		if proof, _, err = s.auth.fromClient(proof); err != nil {
			return nil, err
		}
		if err := s.sequence.write(s, proof); err != nil {
			return nil, fmt.Errorf("%w: %w", wire.ErrServer, err)
		}
	}
}

var errNativeForbidden = errors.New(nativePassword +
	", which needs SHA-1, but GODEBUG=fips140=only forbids it; give the account " + cachingSHA2 + " or a certificate")

// proofOf returns what a client with TLS answers to the server's question. The error names what the server asks
// for.
func (a *auth) proofOf(password string) ([]byte, error) {
	switch {
	case a.password, a.plugin == clearPassword, a.plugin == cachingSHA2 && password == "":
		return appendText(nil, password), nil
	case a.plugin == nativePassword && password == "":
		return []byte{}, nil
	case a.plugin == nativePassword && fips140.Enforced():
		return nil, errNativeForbidden
	case a.plugin == nativePassword:
		once := sha1.Sum([]byte(password))
		twice := sha1.Sum(once[:])
		mask := sha1.Sum(slices.Concat(a.salt, twice[:]))
		subtle.XORBytes(once[:], once[:], mask[:])
		return once[:], nil
	case a.plugin == cachingSHA2:
		once := sha256.Sum256([]byte(password))
		twice := sha256.Sum256(once[:])
		mask := sha256.Sum256(slices.Concat(twice[:], a.salt))
		subtle.XORBytes(once[:], once[:], mask[:])
		return once[:], nil
	}
	return nil, errors.New("the unknown plugin " + a.plugin)
}
