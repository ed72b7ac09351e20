// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"bytes"
	"crypto/fips140"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"slices"
	"sync"
)

// Plugins for authentication, as clients call them.
const (
	nativePassword = "mysql_native_password"
	cachingSHA2    = "caching_sha2_password"
	sha256Password = "sha256_password"
	ed25519        = "client_ed25519"
	parsec         = "parsec"
	clearPassword  = "mysql_clear_password"

	// noPlugin is that of no account. So the server asks the client again, with the account's plugin and its own salt.
	noPlugin = "curfew_ask_again"
)

// proofSizes has the plugins whose proofs have a fixed size.
var proofSizes = map[string]int{nativePassword: 20, cachingSHA2: 32, ed25519: 64, parsec: 96}

// clearTextPlugins send a password or a token as it is.
var clearTextPlugins = []string{clearPassword, "dialog", "authentication_openid_connect_client"}

// keyRequests has the plugins that send the password itself: as it is with TLS, and otherwise encrypted with the
// server's RSA key. The value is the packet that asks for that key.
var keyRequests = map[string][]byte{cachingSHA2: {2}, sha256Password: {1}}

// Packets of a server with caching_sha2_password.
var fastAuthOK, fullAuth = []byte{moreData, 3}, []byte{moreData, 4}

// maxAuthSteps limits the packets of one exchange.
const maxAuthSteps = 64

// auth relays the exchange of proofs, on bodies of packets. If only one side has TLS, it translates the password
// between the two forms of keyRequests.
type auth struct {
	clientTLS, serverTLS bool
	unrequestedTLS       bool // neither the client nor upstream_tls asked for serverTLS, so it permits no clearTextPlugins
	multiFactor          bool
	foreignSalt          bool // the client was greeted with a salt that the server does not know

	plugin    string
	salt      []byte
	steps     int
	asked     bool // the server waits for the client
	password  bool // and for the password itself
	fetching  bool // the proxy has asked for serverKey
	serverKey []byte
}

// begin starts an exchange. It removes the client's first proof, unless the server can check it and it is no secret.
func (a *auth) begin(c *credentials) {
	a.plugin, a.steps, a.asked, a.password, a.serverKey = c.plugin, 0, false, false, nil
	if a.foreignSalt || c.plugin != nativePassword && c.plugin != cachingSHA2 || !a.wellFormed(c.proof) {
		c.plugin, c.proof = noPlugin, nil
	}
}

// fromServer returns what to send to the client for a packet of the server, or nil. Done says that it is OK or ERR.
func (a *auth) fromServer(body []byte) (toClient []byte, done bool, err error) {
	if a.steps++; a.steps > maxAuthSteps {
		return nil, false, errors.New("the login has too many steps")
	}
	a.asked = true
	switch {
	case len(body) == 0:
	case body[0] == okPacket, body[0] == errPacket:
		a.asked, a.fetching = false, false
		return body, true, nil
	case a.fetching:
		a.fetching, a.serverKey = false, bytes.Clone(body[1:])
		return nil, false, nil
	case body[0] == eofPacket, body[0] == nextFactor && a.multiFactor:
		f := fields{rest: body[1:]}
		a.plugin, a.serverKey = f.text(), nil
		if a.password = a.plugin == sha256Password; len(f.rest) >= saltSize {
			a.salt = bytes.Clone(f.rest[:saltSize])
		}
		if (!a.serverTLS || a.unrequestedTLS) && slices.Contains(clearTextPlugins, a.plugin) {
			return nil, false, deny(a.plugin +
				" would send your password in cleartext. Ask your administrator to enable upstream_tls.")
		}
	case a.plugin == cachingSHA2 && bytes.Equal(body, fastAuthOK):
		a.asked = false
	case a.plugin == cachingSHA2 && bytes.Equal(body, fullAuth):
		a.password = true
	}
	return body, false, nil
}

// fromClient returns what to send to each side for a packet of the client. If a.fetching is set afterwards, call it
// again with the same packet after the server's answer.
func (a *auth) fromClient(body []byte) (toServer, toClient []byte, err error) {
	asksForKey := bytes.Equal(body, keyRequests[a.plugin])
	switch a.steps++; {
	case a.steps > maxAuthSteps, !a.wellFormed(body):
		err = errBadHandshake
	case a.password && len(body) == 0: // a broken handshake for MySQL
		toServer = a.wrongProof()
	case !a.password, a.clientTLS == a.serverTLS, len(body) == 1 && !asksForKey: // or an empty password
		toServer = body
	case fips140.Enforced(): // all further cases use RSA-OAEP with SHA-1
		err = deny("without TLS on both sides, your password needs SHA-1, which GODEBUG=fips140=only forbids. " +
			"Use TLS, and ask your administrator to enable upstream_tls.")
	case a.clientTLS && a.serverKey == nil:
		toServer, a.fetching = keyRequests[a.plugin], true
	case a.clientTLS:
		toServer, err = a.encrypt(body)
	case asksForKey:
		_, public := ownKey()
		toClient = append([]byte{moreData}, public...)
	default:
		toServer, err = a.decrypt(body)
	}
	a.asked = toServer == nil
	return toServer, toClient, err
}

// wellFormed reports whether the server takes body for a right or a wrong proof, and not for a broken handshake.
func (a *auth) wellFormed(body []byte) bool {
	size, fixed := proofSizes[a.plugin]
	switch {
	case !fixed, a.password, len(body) == size:
		return true
	case a.plugin == cachingSHA2:
		return len(body) == 0 || len(body) == 1 && body[0] == 0
	}
	return len(body) == 0 && a.plugin != ed25519
}

// wrongProof returns a well-formed answer to the server's question.
func (a *auth) wrongProof() []byte {
	if keyRequests[a.plugin] != nil {
		return []byte{0} // an empty password
	}
	return make([]byte, proofSizes[a.plugin])
}

func (a *auth) encrypt(password []byte) ([]byte, error) {
	if block, _ := pem.Decode(a.serverKey); block != nil {
		parsed, _ := x509.ParsePKIXPublicKey(block.Bytes) // nil after an error
		if key, ok := parsed.(*rsa.PublicKey); ok {
			return rsa.EncryptOAEP(sha1.New(), rand.Reader, key, a.mix(password), nil)
		}
	}
	return nil, deny("the database has no RSA key for passwords. Ask your administrator to enable upstream_tls.")
}

func (a *auth) decrypt(encrypted []byte) ([]byte, error) {
	key, _ := ownKey()
	mixed, err := rsa.DecryptOAEP(sha1.New(), nil, key, encrypted, nil)
	if err != nil {
		return nil, deny("a saved copy of the database's public key doesn't work here. Use TLS or --get-server-public-key.")
	}
	return a.mix(mixed), nil
}

// mix combines a password with the salt, or undoes that.
func (a *auth) mix(password []byte) []byte {
	mixed := make([]byte, len(password))
	for i, c := range password {
		mixed[i] = c ^ a.salt[i%len(a.salt)]
	}
	return mixed
}

// ownKey returns the key with which clients without TLS encrypt passwords for the proxy, and its public part in PEM.
var ownKey = sync.OnceValues(func() (*rsa.PrivateKey, []byte) {
	key, _ := rsa.GenerateKey(rand.Reader, 2048)           // fails for short keys only
	public, _ := x509.MarshalPKIXPublicKey(&key.PublicKey) // fails for unknown types only
	return key, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})
})
