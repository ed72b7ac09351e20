// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/beevik/etree"
)

// AES-CBC does not notice changes, and the signature of an assertion can be checked only after decryption. An attacker
// with a copy of an encrypted assertion can post changed versions, and learn the plaintext from how each one fails
// (Jager and Somorovsky, "How to Break XML Encryption"). That takes many attempts for each byte, all with the same
// encrypted key. So each key gets only a few attempts. Besides, all failures look alike, and identity.LimitForms
// makes them take equally long.
//
// This applies to all ciphers, because the attacker chooses which one the answer names.
const (
	maxAttempts   = 4       // that fail, for each encrypted key
	maxKeys       = 8       // in an answer
	keysPerPeriod = 1 << 16 // a key is forgotten after this many others at the earliest
)

var errTooManyAttempts = errors.New("too many invalid responses had the same encrypted key: " +
	"someone may have a copy of a response and be trying to decrypt it")

// keyID is the hash of an encrypted key. With RSA-OAEP, nobody can make another one for the same unknown key.
type keyID [16]byte

// attempts counts the checks of encrypted answers that have failed or are under way. It is safe for concurrent use.
type attempts struct {
	mu            sync.Mutex
	recent, older map[keyID]int
}

// guard calls accept for an answer with an encrypted assertion, unless its key has had too many attempts.
func (a *attempts) guard(document []byte, accept func() (string, error)) (code string, err error) {
	keys, err := encryptedKeys(document)
	if err != nil {
		return "", err
	}
	if !a.begin(keys) {
		return "", errTooManyAttempts
	}
	if code, err = accept(); err == nil {
		a.succeeded(keys)
	}
	return code, err
}

// begin counts an attempt for each key. It returns false if one of them has none left.
func (a *attempts) begin(keys []keyID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, k := range keys {
		if a.recent[k]+a.older[k] >= maxAttempts {
			return false
		}
	}
	if a.recent == nil || len(a.recent) >= keysPerPeriod {
		a.recent, a.older = map[keyID]int{}, a.recent
	}
	for _, k := range keys {
		a.recent[k]++
	}
	return true
}

// succeeded takes back an attempt, because a provider may use a key for many answers.
func (a *attempts) succeeded(keys []keyID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, k := range keys {
		if a.recent[k]--; a.recent[k] <= 0 {
			delete(a.recent, k)
		}
	}
}

// encryptedKeys returns the keys in a document that scan has accepted. It reads them as the library does.
func encryptedKeys(document []byte) ([]keyID, error) {
	d := etree.NewDocument()
	if err := d.ReadFromBytes(document); err != nil {
		return nil, fmt.Errorf("read XML: %w", err)
	}
	values := d.FindElements("//EncryptedKey/CipherData/CipherValue")
	if len(values) == 0 || len(values) > maxKeys {
		return nil, fmt.Errorf("the response has %d encrypted keys, expected 1 to %d", len(values), maxKeys)
	}
	var keys []keyID
	for _, v := range values {
		key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(v.Text()))
		if err != nil {
			return nil, fmt.Errorf("encrypted key: %w", err)
		}
		sum := sha256.Sum256(bytes.TrimLeft(key, "\x00")) // it is a number
		keys = append(keys, keyID(sum[:]))
	}
	return keys, nil
}
